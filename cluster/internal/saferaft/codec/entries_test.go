package codec

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
)

const goldenRequest = "ee" + "03" + "05" + "ac02" + "04" + "ab02" + "02" + "026e31" + "0161" + "016c" +
	"ad02" + "05" + "00" + "03736574" + "0178" +
	"ae02" + "05" + "01" + "00" + "00"

func sampleRequest() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n1"), Addr: []byte("a")},
		Leader:    []byte("l"), //nolint:staticcheck // raft still sets Leader
		Term:      5, PrevLogEntry: 300, PrevLogTerm: 4, LeaderCommitIndex: 299,
		Entries: []*raft.Log{{Index: 301, Term: 5, Data: []byte("set"), Extensions: []byte("x")}, {Index: 302, Term: 5, Type: raft.LogNoop}},
	}
}

func fromHex(t testing.TB, text string) []byte {
	t.Helper()
	data, err := hex.DecodeString(text)
	must(t, err)
	return data
}

func reading(data []byte) *bufio.Reader { return bufio.NewReader(bytes.NewReader(data)) }

// TestBinaryFormStaysTheSame: nodes of different releases must understand each other.
func TestBinaryFormStaysTheSame(t *testing.T) {
	var sent bytes.Buffer
	must(t, WriteRequest(bufio.NewWriter(&sent), sampleRequest()))
	if got := hex.EncodeToString(sent.Bytes()); got != goldenRequest {
		t.Errorf("the request is sent as %s, want %s", got, goldenRequest)
	}
	if got, err := ReadRequest(reading(fromHex(t, goldenRequest)), MaxEntryBytes); err != nil || !reflect.DeepEqual(got, sampleRequest()) {
		t.Errorf("the request is read as %+v, %v", got, err)
	}
	for golden, answer := range map[string]raft.RPCResponse{
		"05ae020100":   {Response: &raft.AppendEntriesResponse{Term: 5, LastLog: 302, Success: true}},
		"06070200":     {Response: &raft.AppendEntriesResponse{Term: 6, LastLog: 7, NoRetryBackoff: true}},
		"000004026e6f": {Response: &raft.AppendEntriesResponse{}, Error: errors.New("no")},
	} {
		sent.Reset()
		must(t, WriteAnswer(bufio.NewWriter(&sent), answer))
		resp := new(raft.AppendEntriesResponse)
		refusal, err := ReadAnswer(reading(fromHex(t, golden)), resp)
		must(t, err)
		if hex.EncodeToString(sent.Bytes()) != golden || !reflect.DeepEqual(resp, answer.Response) || fmt.Sprint(refusal) != fmt.Sprint(answer.Error) {
			t.Errorf("the answer %s is sent as %x, and read as %+v, %v", golden, sent.Bytes(), resp, refusal)
		}
	}
}

// TestBinaryFormHasAllFields fails when a new version of raft has a field that would get lost.
func TestBinaryFormHasAllFields(t *testing.T) {
	for value, fields := range map[any]int{new(raft.AppendEntriesRequest): 7, new(raft.RPCHeader): 3, new(raft.Log): 6, new(raft.AppendEntriesResponse): 5} {
		if have := reflect.TypeOf(value).Elem().NumField(); have != fields {
			t.Errorf("%T has %d fields, and the binary form was made for %d", value, have, fields)
		}
	}
}

func TestBrokenRequestIsRefused(t *testing.T) {
	whole := fromHex(t, goldenRequest)
	for size := 1; size < len(whole); size++ {
		if req, err := ReadRequest(reading(whole[:size]), MaxEntryBytes); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the first %d bytes are read as %+v, %v", size, req, err)
		}
	}
	for what, text := range map[string]string{
		"another magic":    "ef" + goldenRequest[2:],
		"too many entries": "ee0305000000" + "8108",
		"a long id":        "ee030500000000" + "8120",
		"a large type":     "ee030500000001000000" + "0105" + "8002",
		"too much data":    "ee030500000001000000" + "010500" + "81808040",
	} {
		if req, err := ReadRequest(reading(fromHex(t, text)), MaxEntryBytes); !errors.Is(err, errMalformed) {
			t.Errorf("a request with %s is read as %+v, %v", what, req, err)
		}
	}
}

// FuzzBinaryForm: any bytes are refused, or are a message that survives another trip.
func FuzzBinaryForm(f *testing.F) {
	for _, seed := range []string{goldenRequest, "ee030500000000000000", "05ae020100", "000004026e6f"} {
		f.Add(fromHex(f, seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		const limit = 1 << 16
		var sent bytes.Buffer
		if req, err := ReadRequest(reading(data), limit); err == nil {
			must(t, WriteRequest(bufio.NewWriter(&sent), req))
			if again, err := ReadRequest(reading(sent.Bytes()), limit); err != nil || !reflect.DeepEqual(again, req) {
				t.Errorf("%+v arrives as %+v, %v", req, again, err)
			}
		}
		var resp, again raft.AppendEntriesResponse
		if refusal, err := ReadAnswer(reading(data), &resp); err == nil {
			sent.Reset()
			must(t, WriteAnswer(bufio.NewWriter(&sent), raft.RPCResponse{Response: &resp, Error: refusal}))
			if same, err := ReadAnswer(reading(sent.Bytes()), &again); err != nil || !reflect.DeepEqual(again, resp) || fmt.Sprint(same) != fmt.Sprint(refusal) {
				t.Errorf("%+v, %v arrives as %+v, %v, %v", resp, refusal, again, same, err)
			}
		}
	})
}
