// The clients for gRPC and HTTP, and the operations that measure connections.

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type object = map[string]any

var (
	ctx           = context.Background()
	client        *clientv3.Client
	httpClient    *http.Client
	authorization string
)

func toBase64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func toJSON(v any) []byte { return must(json.Marshal(v)) }

func password(user string) string { return "pw-" + user }

// gatewayPrefix returns the fields of a gateway request for all keys of the prefix.
func gatewayPrefix() object {
	return object{"key": toBase64(prefix), "range_end": toBase64(clientv3.GetPrefixRangeEnd(prefix))}
}

// tlsConfig fixes the key exchange, so that both stores do the same work in a handshake.
func tlsConfig() *tls.Config {
	if text("ca", "") == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), CurvePreferences: []tls.CurveID{tls.X25519}}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(arguments["ca"])))
	if name := text("cert", ""); name != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(name+".crt", name+".key"))}
	}
	return config
}

func connect(user string) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{arguments["url"]}, DialTimeout: 20 * time.Second, Logger: zap.NewNop(), TLS: tlsConfig()}
	if user != "" {
		config.Username, config.Password = user, password(user)
	}
	return must(clientv3.New(config))
}

// openClients connects and logs in, so that no timed part has to.
func openClients() {
	user := text("user", "")
	httpClient = &http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: 5000, DisableCompression: true, TLSClientConfig: tlsConfig(), DisableKeepAlives: isSet("fresh"),
	}}
	client = connect(user)
	client.Get(ctx, "/connect") // may be denied
	if user == "" || via == "grpc" {
		return
	}

	token := field(post("/v3/auth/authenticate", object{"name": user, "password": password(user)}), "token")
	switch {
	case isSet("basic"):
		authorization = "Basic " + toBase64(user+":"+password(user))
	case via == "gateway":
		authorization = token
	default:
		authorization = "Bearer " + token
	}
}

// open sends a request, which must succeed, and returns the body of the response. `header` is empty, or a name and a value.
func open(method, path string, body []byte, header ...string) io.ReadCloser {
	request := must(http.NewRequest(method, arguments["url"]+path, bytes.NewReader(body)))
	if authorization != "" {
		request.Header.Set("Authorization", authorization)
	}
	if len(header) > 0 {
		request.Header.Set(header[0], header[1])
	}
	response := must(httpClient.Do(request))
	if response.StatusCode != http.StatusOK {
		fail(path, response.Status, string(must(io.ReadAll(response.Body))))
	}
	return response.Body
}

func call(method, path string, body []byte, header ...string) []byte {
	response := open(method, path, body, header...)
	defer response.Close()
	return must(io.ReadAll(response))
}

func post(path string, body object) []byte { return call("POST", path, toJSON(body)) }

// field returns the last string with this name in a JSON text. Parsing the text would take CPU time from the members.
func field(body []byte, name string) string {
	opening := []byte(`"` + name + `":"`)
	at := bytes.LastIndex(body, opening)
	if at < 0 {
		return ""
	}
	rest := body[at+len(opening):]
	return string(rest[:bytes.IndexByte(rest, '"')])
}

// fetch gets `path` again and again.
func fetch(int) {
	timed("", 1000, number("workers", 1), number("budget_ms", 75), func(int) { call("GET", arguments["path"], nil) })
}

// connections opens gRPC connections, and sends one request on each.
func connections(int) {
	timed("", 300, 4, 150, func(int) {
		fresh := connect("")
		must(fresh.Get(ctx, "/connect"))
		fresh.Close()
	})
}
