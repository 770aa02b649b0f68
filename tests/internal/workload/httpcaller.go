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
		c, clientRng := &httpCaller{addr: addr, transport: http.Transport{DialContext: f.dial}}, rand.New(rand.NewPCG(rng.Uint64(), uint64(i)))
		f.wg.Go(func() {
			defer c.close()
			f.work(ctx, httpID+i, kinds[0], f.counts[httpKind], c, clientRng)
		})
	}
}

const httpKind = "HTTP"

// httpCaller sends GET and SET to the KV API of one node.
type httpCaller struct {
	addr      string
	transport http.Transport
}

func (h *httpCaller) call(ctx context.Context, commands ...[]string) []answer {
	args, method, url, body := commands[0], http.MethodGet, "http://"+h.addr+"/v1/kv/"+commands[0][1], ""
	if args[0] == "SET" {
		method, body = http.MethodPut, args[2]
	} else {
		url += "?raw"
	}
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		panic(err) // a mistake of this test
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
