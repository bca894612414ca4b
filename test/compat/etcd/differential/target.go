package differential

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// responseTimeout bounds the wait for a response. Only a server that hangs takes that long.
const responseTimeout = 30 * time.Second

// call is one request, in the form for the reference server.
type call struct {
	method  *method
	request proto.Message
	// node selects the member, modulo the number of members.
	node int
	// anyNode: node keeps its value, even if the call depends on an earlier one.
	anyNode bool
	// gateway: the call is sent as JSON over HTTP.
	gateway bool
	// hasLeader: the call has the metadata that requires a leader.
	hasLeader bool
	// as is the name of the token that is sent. "" stands for a token that allows everything.
	as string
	// keeps is the name under which the returned token is stored.
	keeps string
}

// nobody stands for a call without a token.
const nobody = "nobody"

// outcome is the result of a call: a message or an error.
type outcome struct {
	message proto.Message
	code    codes.Code
	text    string
	// For the gateway: the HTTP status, and the body as parsed JSON.
	httpStatus int
	body       any
}

func (a outcome) String() string {
	if a.httpStatus != 0 && a.message == nil {
		text, _ := json.Marshal(a.body)
		return fmt.Sprintf("HTTP %d %s", a.httpStatus, shorten(string(text)))
	}
	if a.code != codes.OK {
		return fmt.Sprintf("%s: %s", a.code, a.text)
	}
	return show(a.message)
}

// target is one of the compared servers: all of its members, and the values that must not change.
type target struct {
	t         testing.TB
	name      string
	endpoints []string
	scheme    string // of the gateway's URLs
	conns     []*grpc.ClientConn
	http      *http.Client
	// leaky: a real etcd, whose watchers may get the previous value that another watcher requested (docs/reference/etcd.md, 'Unrequested
	// previous values').
	leaky bool
	// tamper and tamperWatch change responses, to test the comparison itself.
	tamper      func(c *call, message proto.Message, err error) error
	tamperWatch func(response *pb.WatchResponse) []*pb.WatchResponse

	lock      sync.Mutex
	clusterID uint64
	memberIDs map[int]uint64
	// added is the id of the latest new member.
	added  uint64
	term   uint64
	broken []string
	// The ids of leases that the server chose: from this target's id to the reference's, and back.
	toReference, fromReference map[int64]int64
	// tokens are the results of Authenticate, by the names that calls use for them.
	tokens map[string]string
}

func dial(t testing.TB, name string, endpoints []string) *target {
	t.Helper()
	return dialSecurely(t, name, endpoints, nil)
}

// dialSecurely uses TLS if there is a configuration for it.
func dialSecurely(t testing.TB, name string, endpoints []string, security *tls.Config) *target {
	t.Helper()
	scheme, transport := "http://", insecure.NewCredentials()
	if security != nil {
		scheme, transport = "https://", credentials.NewTLS(security)
	}
	target := &target{
		t: t, name: name, endpoints: endpoints, scheme: scheme,
		http: &http.Client{Timeout: responseTimeout,
			Transport: &http.Transport{MaxIdleConnsPerHost: 16, TLSClientConfig: security}},
		memberIDs:   map[int]uint64{},
		toReference: map[int64]int64{}, fromReference: map[int64]int64{}, tokens: map[string]string{},
	}
	// etcd doesn't finish closing while a connection is open that has sent nothing. The HTTP client has such a connection if
	// another one became free while it was dialing.
	t.Cleanup(target.http.CloseIdleConnections)
	for _, endpoint := range endpoints {
		conn, err := grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(transport),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		target.conns = append(target.conns, conn)
	}
	return target
}

// do makes the call and returns its response, without the values that may differ between equal servers.
func (target *target) do(c *call) outcome {
	request := proto.Clone(c.request)
	target.translateLeases(request.ProtoReflect(), target.fromReference)
	node := c.node % len(target.conns)
	target.nameMember(request, node)
	ctx, cancel := context.WithTimeout(context.Background(), responseTimeout)
	defer cancel()
	if c.gateway {
		return target.doJSON(ctx, c, node, request)
	}
	if token := target.token(c.as); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	if c.hasLeader {
		ctx = metadata.AppendToOutgoingContext(ctx, "hasleader", "true")
	}
	message := c.method.outcome()
	var err error
	switch {
	case c.method == rangeStream:
		message, err = target.readRangeStream(ctx, node, request)
	case c.method.stream:
		err = target.firstOfStream(ctx, c.method, node, request, message)
	default:
		err = target.conns[node].Invoke(ctx, c.method.name, request, message)
	}
	if target.tamper != nil {
		err = target.tamper(c, message, err)
	}
	if err != nil {
		s := grpcstatus.Convert(err)
		// docs/reference/etcd.md, 'Logins of users without a password'
		if s.Message() == "auth: authentication failed, password was given for no password user" {
			return outcome{code: codes.InvalidArgument, text: "etcdserver: authentication failed, invalid user ID or password"}
		}
		return outcome{code: s.Code(), text: s.Message()}
	}
	target.normalize(c, node, message)
	return outcome{message: message}
}

// token returns the token with this name. If there is none, it returns the name itself.
func (target *target) token(name string) string {
	target.lock.Lock()
	defer target.lock.Unlock()
	token, given := target.tokens[name]
	if !given && name != nobody {
		return name
	}
	return token
}

// keep removes the token from a response, because each server creates its own.
func (target *target) keep(name string, response *pb.AuthenticateResponse) {
	if response.Token == "" {
		target.broke("Authenticate: no token")
	}
	target.lock.Lock()
	defer target.lock.Unlock()
	target.tokens[name] = response.Token
	response.Token = ""
}

// firstOfStream sends one request and reads one response. A keep-alive stream has no more than that.
func (target *target) firstOfStream(ctx context.Context, m *method, node int, request, message proto.Message) error {
	stream, err := target.conns[node].NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, m.name)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if m != leaseKeepAlive { // the other methods respond only after the client has closed its side
		stream.CloseSend()
	}
	if err := stream.RecvMsg(message); err != nil {
		return err
	}
	stream.CloseSend()
	rest := m.outcome()
	switch err := stream.RecvMsg(rest); {
	case err == nil:
		target.broke("%s: a second response to one request: %s", m.name, show(rest))
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

// readRangeStream joins the chunks, and checks the fields that only the last chunk may have.
func (target *target) readRangeStream(ctx context.Context, node int, request proto.Message) (proto.Message, error) {
	stream, err := target.conns[node].NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, rangeStream.name)
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := stream.CloseSend(); err != nil {
		return nil, err
	}
	whole := new(pb.RangeResponse)
	ended := false
	for {
		chunk := new(pb.RangeStreamResponse)
		if err := stream.RecvMsg(chunk); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if ended {
			target.broke("RangeStream: a chunk after the one with the header: %s", show(chunk))
		}
		part := chunk.GetRangeResponse()
		ended = part.GetHeader() != nil
		if !ended && (part.GetCount() != 0 || part.GetMore()) {
			target.broke("RangeStream: count or more before the last chunk: %s", show(chunk))
		}
		proto.Merge(whole, part)
	}
	if !ended {
		target.broke("RangeStream: no chunk had a header; the request was %s", show(request))
	}
	return whole, nil
}

var toJSON = protojson.MarshalOptions{UseProtoNames: true}

func (target *target) doJSON(ctx context.Context, c *call, node int, request proto.Message) outcome {
	body, err := toJSON.Marshal(request)
	if err != nil {
		target.t.Fatalf("%s: %v", c.method.name, err)
	}
	url := target.scheme + target.endpoints[node] + c.method.path
	post, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	post.Header.Set("Content-Type", "application/json")
	// Without this header, a real etcd uses the name in its own certificate as the client's.
	post.Header.Set("Accept", "application/json")
	if token := target.token(c.as); token != "" {
		post.Header.Set("Authorization", token)
	}
	return target.readJSON(c, node, post)
}

func sameJSON(one, other []byte) bool {
	var a, b any
	return json.Unmarshal(one, &a) == nil && json.Unmarshal(other, &b) == nil && reflect.DeepEqual(a, b)
}

func (target *target) readJSON(c *call, node int, request *http.Request) outcome {
	response, err := target.http.Do(request)
	if err != nil {
		return outcome{code: codes.Unavailable, text: err.Error()}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return outcome{code: codes.Unavailable, text: err.Error()}
	}
	a := outcome{httpStatus: response.StatusCode}
	parsed := new(any)
	if err := json.Unmarshal(body, parsed); err != nil {
		a.body = "not JSON: " + string(body)
		return a
	}
	if response.StatusCode == http.StatusOK && c != nil {
		inner := body
		if c.method.stream {
			var wrapped struct{ Result json.RawMessage }
			if json.Unmarshal(body, &wrapped) == nil {
				inner = wrapped.Result
			}
		}
		a.message = c.method.outcome()
		if err := protojson.Unmarshal(inner, a.message); err != nil {
			a.body = fmt.Sprintf("not a %T: %v: %s", a.message, err, inner)
			return a
		}
		// The text's meaning is compared as a message. The form of each value is checked here.
		if again, _ := toJSON.Marshal(a.message); !sameJSON(inner, again) {
			target.broke("%s: not as JSON is written: %s, but %s", c.method.path, inner, again)
		}
		target.normalize(c, node, a.message)
		return a
	}
	a.body = *parsed
	return a
}

// nameMember inserts the id of the member that the request calls thisMember or newMember.
func (target *target) nameMember(request proto.Message, node int) {
	target.lock.Lock()
	defer target.lock.Unlock()
	name := func(id *uint64) {
		switch *id {
		case thisMember:
			*id = target.memberIDs[node]
		case newMember:
			*id = target.added
		}
	}
	switch request := request.(type) {
	case *pb.AlarmRequest:
		name(&request.MemberID)
	case *pb.MemberUpdateRequest:
		name(&request.ID)
	case *pb.MemberPromoteRequest:
		name(&request.ID)
	case *pb.MemberRemoveRequest:
		name(&request.ID)
	}
}

func (target *target) takeBroken() []string {
	target.lock.Lock()
	defer target.lock.Unlock()
	broken := target.broken
	target.broken = nil
	return broken
}

// invoke makes a call and doesn't change its response.
func (target *target) invoke(node int, name string, request, response proto.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), responseTimeout)
	defer cancel()
	if token := target.token(""); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	return target.conns[node].Invoke(ctx, name, request, response)
}

func (target *target) broke(format string, arguments ...any) {
	target.lock.Lock()
	defer target.lock.Unlock()
	target.broken = append(target.broken, target.name+": "+fmt.Sprintf(format, arguments...))
}

// leaseIsCalled records the ids that the two servers chose for the same lease.
func (target *target) leaseIsCalled(here, reference int64) {
	target.lock.Lock()
	defer target.lock.Unlock()
	target.toReference[here] = reference
	target.fromReference[reference] = here
}

// translateLeases replaces the ids of leases that a server chose, everywhere in the message.
func (target *target) translateLeases(message protoreflect.Message, names map[int64]int64) {
	target.lock.Lock()
	defer target.lock.Unlock()
	if len(names) > 0 {
		translateLeases(message, names)
	}
}

func translateLeases(message protoreflect.Message, names map[int64]int64) {
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Kind() == protoreflect.MessageKind && field.IsList():
			for i := range value.List().Len() {
				translateLeases(value.List().Get(i).Message(), names)
			}
		case field.Kind() == protoreflect.MessageKind:
			translateLeases(value.Message(), names)
		case field.Kind() == protoreflect.Int64Kind && (field.Name() == "lease" || field.Name() == "ID"):
			if name, ok := names[value.Int()]; ok {
				message.Set(field, protoreflect.ValueOfInt64(name))
			}
		}
		return true
	})
}

// normalize checks the values that describe a server, and removes them.
func (target *target) normalize(c *call, node int, message proto.Message) {
	target.translateLeases(message.ProtoReflect(), target.toReference)
	if field := message.ProtoReflect().Descriptor().Fields().ByName("header"); field != nil && message.ProtoReflect().Has(field) {
		target.checkHeader(c.method.name, node, message.ProtoReflect().Get(field).Message().Interface().(*pb.ResponseHeader))
	}
	target.normalizeMessage(c, message)
}

func (target *target) checkHeader(where string, node int, header *pb.ResponseHeader) {
	target.lock.Lock()
	defer target.lock.Unlock()
	complain := func(what string, got, before uint64) {
		target.broken = append(target.broken,
			fmt.Sprintf("%s: %s: the header's %s is %d, before %d", target.name, where, what, got, before))
	}
	if header.ClusterId == 0 || (target.clusterID != 0 && header.ClusterId != target.clusterID) {
		complain("cluster_id", header.ClusterId, target.clusterID)
	}
	if before := target.memberIDs[node]; header.MemberId == 0 || (before != 0 && header.MemberId != before) {
		complain("member_id", header.MemberId, before)
	}
	if header.RaftTerm == 0 || header.RaftTerm < target.term {
		complain("raft_term", header.RaftTerm, target.term)
	}
	target.clusterID, target.memberIDs[node], target.term = header.ClusterId, header.MemberId, max(header.RaftTerm, target.term)
	header.ClusterId, header.MemberId, header.RaftTerm = 0, 0, 0
}
