package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// Patroni's defaults, with three endpoints.
const (
	leaseTTLS     = 30
	renewInterval = 10 * time.Second
	jsonTimeout   = 10 * time.Second / 3
)

var (
	gate atomic.Pointer[chan struct{}] // if set, dialing waits until it is closed

	isCountingLeases                  atomic.Bool
	keptLeaseCount, expiredLeaseCount atomic.Int64
)

type client struct {
	index   int
	tls     *tls.Config
	watches []watch
}

func (c client) dial(ctx context.Context, address string) (net.Conn, error) {
	if opened := gate.Load(); opened != nil {
		<-*opened
	}
	host := c.index % *hostCount
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 9, byte(host>>8), byte(host))}}
	return dialer.DialContext(ctx, "tcp", address)
}

// Fixed windows turn off the pings with which gRPC measures the link.
func (c client) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(c.dial), grpc.WithReadBufferSize(8 << 10), grpc.WithWriteBufferSize(2 << 10),
		grpc.WithStaticStreamWindowSize(1 << 20), grpc.WithStaticConnWindowSize(1 << 20)}
}

// persist repeats an attempt until it succeeds, each time at the next endpoint. It returns the index of the last one.
func persist(first int, attempt func(endpoint string) error) int {
	for i := first; ; i++ {
		err := attempt(flag.Arg(i % flag.NArg()))
		if err == nil {
			return i
		}
		if gate.Load() == nil { // otherwise the members are being restarted
			countError(err)
			time.Sleep(time.Second/2 + rand.N(time.Second))
		}
	}
}

func (c client) watchRequest(index int) *pb.WatchRequest {
	w := &c.watches[index]
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		WatchId: int64(index + 1), Key: []byte(w.key), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(w.key)), StartRevision: w.revision.Load() + 1}}}
}

// follow returns when the stream or one of its watches ends.
func (c client) follow(receive func() (*pb.WatchResponse, error)) error {
	for {
		response, err := receive()
		if err != nil {
			return err
		}
		if response.Canceled {
			return errors.New("a watch was canceled: " + response.CancelReason)
		}
		w := &c.watches[max(response.WatchId-1, 0)]
		w.isCreated.Store(true)
		for _, event := range response.Events {
			w.observe(event.Kv.ModRevision, event.Kv.Version)
		}
	}
}

func (c client) runGRPC() {
	security := insecure.NewCredentials()
	if c.tls != nil {
		security = credentials.NewTLS(c.tls)
	}
	_, address, _ := strings.Cut(flag.Arg(0), "://")
	connection := check(grpc.NewClient("passthrough:///"+address, append(c.dialOptions(), grpc.WithTransportCredentials(security))...))
	persist(0, func(string) error {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		stream, err := pb.NewWatchClient(connection).Watch(ctx, grpc.WaitForReady(true))
		if err != nil {
			return err
		}
		go func() {
			for i := range c.watches {
				stream.Send(c.watchRequest(i)) // Recv reports a failure
			}
		}()
		return c.follow(stream.Recv)
	})
}

func (c client) runGo() {
	w := &c.watches[0]
	persist(0, func(endpoint string) error {
		library, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialOptions: c.dialOptions(), Logger: zap.NewNop(),
			Username: fmt.Sprint("user", c.index), Password: password})
		if err != nil {
			return err
		}
		defer library.Close()
		responses := library.Watch(context.Background(), w.key, clientv3.WithPrefix(), clientv3.WithRev(w.revision.Load()+1), clientv3.WithCreatedNotify())
		return c.follow(func() (*pb.WatchResponse, error) {
			response, isOpen := <-responses
			return &pb.WatchResponse{Canceled: !isOpen, Events: response.Events}, response.Err()
		})
	})
}

// gateway has at most one connection to the JSON gateway.
type gateway struct{ http.Client }

func (c client) newGateway(timeout time.Duration) *gateway {
	return &gateway{http.Client{Timeout: timeout, Transport: &http.Transport{
		TLSClientConfig: c.tls, TLSHandshakeTimeout: jsonTimeout, ResponseHeaderTimeout: jsonTimeout, MaxIdleConns: 1,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, jsonTimeout)
			defer cancel()
			return c.dial(ctx, address)
		}}}}
}

// call passes `read` a function that returns the next message of the stream.
func (g *gateway) call(url string, request proto.Message, read func(next func(proto.Message) error) error) error {
	response, err := g.Post(url, "application/json", bytes.NewReader(check(protojson.Marshal(request))))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	decoder := json.NewDecoder(response.Body)
	err = read(func(message proto.Message) error {
		var line struct{ Result, Error json.RawMessage }
		if err := decoder.Decode(&line); err != nil || line.Result == nil {
			return fmt.Errorf("%s: status %d, %s, %v", url, response.StatusCode, line.Error, err)
		}
		return protojson.Unmarshal(line.Result, message)
	})
	if err == nil {
		io.Copy(io.Discard, response.Body) // keeps the connection
	}
	return err
}

func (c client) keepLease(renewed func()) {
	var lease *clientv3.LeaseGrantResponse
	persist(0, func(string) (err error) {
		lease, err = admin.Grant(context.Background(), leaseTTLS)
		return err
	})
	g, member := c.newGateway(jsonTimeout), c.index
	for pause := rand.N(renewInterval); ; pause = renewInterval {
		var response pb.LeaseKeepAliveResponse
		member = persist(member, func(endpoint string) error {
			return g.call(endpoint+"/v3/lease/keepalive", &pb.LeaseKeepAliveRequest{ID: int64(lease.ID)},
				func(next func(proto.Message) error) error { return next(&response) })
		})
		renewed()
		if response.TTL <= 0 {
			expiredLeaseCount.Add(1)
			return
		}
		if isCountingLeases.Load() {
			keptLeaseCount.Add(1)
			return
		}
		time.Sleep(pause)
	}
}

func (c client) runJSON() {
	hasLease, renewed := context.WithCancel(context.Background())
	go c.keepLease(renewed)
	<-hasLease.Done()

	g := c.newGateway(0)
	persist(c.index, func(endpoint string) error {
		return g.call(endpoint+"/v3/watch", c.watchRequest(0), func(next func(proto.Message) error) error {
			return c.follow(func() (*pb.WatchResponse, error) {
				response := &pb.WatchResponse{}
				return response, next(response)
			})
		})
	})
}
