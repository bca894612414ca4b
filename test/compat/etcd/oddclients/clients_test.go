package oddclients

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// client uses one connection at a time, and never repeats a call. Each call has its own auth token, which may be empty.
// If the server rejects a call, the error is a gRPC status in both protocols.
type client interface {
	put(token, key string, value []byte) error
	// list returns the values of all keys with the prefix.
	list(token, prefix string) ([][]byte, error)
	// watch returns once the server has created the watch.
	watch(token, key string) (watch, error)
}

// watch waits for the next response, and returns the values of its events.
type watch func() ([][]byte, error)

// protocols create clients, which close their connections when the context ends.
var protocols = map[string]func(context.Context, *link) client{"grpc": newGrpcClient, "json": newJSONClient}

// ---- gRPC ----

type grpcClient struct {
	ctx        context.Context
	connection *grpc.ClientConn
}

func dialGrpc(ctx context.Context, l *link) *grpc.ClientConn {
	connection, err := grpc.NewClient("passthrough:///"+l.endpoint,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.dial(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)),
		// A window that grows would take in all events of a watch, however slowly the application reads them.
		grpc.WithInitialWindowSize(64<<10))
	if err != nil {
		panic(err) // only invalid options fail here
	}
	connection.Connect()
	context.AfterFunc(ctx, func() { connection.Close() })
	return connection
}

func newGrpcClient(ctx context.Context, l *link) client {
	return &grpcClient{ctx, dialGrpc(ctx, l)}
}

func (c *grpcClient) as(token string) context.Context {
	if token == "" {
		return c.ctx
	}
	return metadata.AppendToOutgoingContext(c.ctx, "token", token)
}

func (c *grpcClient) put(token, key string, value []byte) error {
	_, err := pb.NewKVClient(c.connection).Put(c.as(token), &pb.PutRequest{Key: []byte(key), Value: value})
	return err
}

func (c *grpcClient) list(token, prefix string) (values [][]byte, err error) {
	request := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix))}
	response, err := pb.NewKVClient(c.connection).Range(c.as(token), request)
	for _, kv := range response.GetKvs() {
		values = append(values, kv.Value)
	}
	return values, err
}

func (c *grpcClient) watch(token, key string) (watch, error) {
	stream, err := pb.NewWatchClient(c.connection).Watch(c.as(token))
	if err != nil {
		return nil, err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
		return nil, err
	}
	next := func() (values [][]byte, err error) {
		response, err := stream.Recv()
		if response.GetCanceled() {
			return nil, status.Error(codes.Canceled, response.CancelReason)
		}
		for _, event := range response.GetEvents() {
			values = append(values, event.Kv.Value)
		}
		return values, err
	}
	_, err = next()
	return next, err
}

// ---- the JSON gateway, over HTTP/1.1 ----

type jsonClient struct {
	ctx       context.Context
	url       string
	transport *http.Transport
}

type object = map[string]any

type jsonKeyValue struct{ Value []byte }

func newJSONClient(ctx context.Context, l *link) client {
	transport := &http.Transport{
		DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return l.dial(ctx) },
		MaxConnsPerHost: 1,
	}
	context.AfterFunc(ctx, transport.CloseIdleConnections)
	return &jsonClient{ctx, "http://" + l.endpoint + "/v3/", transport}
}

// post returns the body of a successful response. The connection is free again once that has been read to its end.
func (c *jsonClient) post(token, path string, message object) (io.Reader, error) {
	body, err := json.Marshal(message)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(c.ctx, http.MethodPost, c.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token != "" {
		request.Header.Set("Authorization", token)
	}
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK {
		return response.Body, nil
	}

	var failure struct {
		Code    codes.Code
		Message string
	}
	if err := readJSON(response.Body, &failure); err != nil || failure.Code == codes.OK {
		return nil, fmt.Errorf("%s, without a gRPC status", response.Status)
	}
	return nil, status.Errorf(failure.Code, "%s (HTTP %d)", failure.Message, response.StatusCode)
}

func readJSON(body io.Reader, into any) error {
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func (c *jsonClient) put(token, key string, value []byte) error {
	body, err := c.post(token, "kv/put", object{"key": []byte(key), "value": value})
	if err != nil {
		return err
	}
	return readJSON(body, &object{})
}

func (c *jsonClient) list(token, prefix string) (values [][]byte, err error) {
	body, err := c.post(token, "kv/range", object{"key": []byte(prefix), "range_end": []byte(clientv3.GetPrefixRangeEnd(prefix))})
	if err != nil {
		return nil, err
	}
	var response struct{ Kvs []jsonKeyValue }
	err = readJSON(body, &response)
	for _, kv := range response.Kvs {
		values = append(values, kv.Value)
	}
	return values, err
}

func (c *jsonClient) watch(token, key string) (watch, error) {
	body, err := c.post(token, "watch", object{"create_request": object{"key": []byte(key)}})
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(body)
	next := func() (values [][]byte, err error) {
		var response struct {
			Result *struct {
				Canceled     bool
				CancelReason string `json:"cancel_reason"`
				Events       []struct{ Kv jsonKeyValue }
			}
			Error object
		}
		if err := decoder.Decode(&response); err != nil {
			return nil, err
		}
		if response.Result == nil {
			return nil, fmt.Errorf("the watch has failed: %v", response.Error)
		}
		if response.Result.Canceled {
			return nil, status.Error(codes.Canceled, response.Result.CancelReason)
		}
		for _, event := range response.Result.Events {
			values = append(values, event.Kv.Value)
		}
		return values, nil
	}
	_, err = next()
	return next, err
}
