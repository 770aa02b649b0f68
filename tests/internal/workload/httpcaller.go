package workload

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// httpID is the first number of the HTTP clients in the histories.
const httpID = 600

// startHTTP starts a client of each node's HTTP API. They use the same registers as the clients of
// the Redis port.
func (f *Traffic) startHTTP(ctx context.Context, addrs []string, rng *rand.Rand) {
	for i, addr := range addrs {
		c, clientRng := f.newHTTPCaller(addr), rand.New(rand.NewPCG(rng.Uint64(), uint64(i)))
		f.wg.Go(func() {
			defer c.close()
			f.work(ctx, httpID+i, kinds[0], f.counts[httpKind], c, clientRng)
		})
	}
}

const httpKind = "HTTP"

// httpCaller sends GET and SET to the KV API of one node.
type httpCaller struct {
	base      string // the URL without a path
	access    harness.Access
	transport http.Transport
}

func (f *Traffic) newHTTPCaller(addr string) *httpCaller {
	h := &httpCaller{base: "http://" + addr, access: f.application, transport: http.Transport{DialContext: f.dial}}
	if f.application.TLS != nil {
		h.base, h.transport.DialTLSContext = "https://"+addr, f.dialTLS
	}
	return h
}

// dialTLS reports a failed handshake as a failed dial, because no request was sent.
func (f *Traffic) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, harness.OpTimeout) // net/http dials on after the request has ended
	defer cancel()
	conn, err := harness.Access{TLS: f.application.TLS}.Wrap(f.dial)(ctx, network, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return conn, nil
}

func (h *httpCaller) call(ctx context.Context, commands ...[]string) []answer {
	args, method, url, body := commands[0], http.MethodGet, h.base+"/v1/kv/"+commands[0][1], ""
	if args[0] == "SET" {
		method, body = http.MethodPut, args[2]
	} else {
		url += "?raw"
	}
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		panic(err) // a mistake of this test
	}
	if h.access.Password != "" {
		request.SetBasicAuth(h.access.User, h.access.Password)
	}
	response, err := h.transport.RoundTrip(request)
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
		return []answer{{outcome: harness.NotApplied}}
	} else if err != nil {
		return []answer{{outcome: harness.Unknown}}
	}
	text, err := io.ReadAll(response.Body)
	switch status := response.StatusCode; {
	case errors.Join(err, response.Body.Close()) != nil, status == http.StatusGatewayTimeout:
		return []answer{{outcome: harness.Unknown}}
	case status == http.StatusNotFound:
		return []answer{{harness.Acknowledged, nil}}
	case status != http.StatusOK:
		return []answer{{outcome: harness.NotApplied}}
	case method == http.MethodPut && strings.TrimSpace(string(text)) == "true":
		return []answer{{harness.Acknowledged, "OK"}}
	}
	return []answer{{harness.Acknowledged, string(text)}}
}

func (h *httpCaller) close() { h.transport.CloseIdleConnections() }
