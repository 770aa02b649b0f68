package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/rig"
)

// costClient sends the steps of a costRow, in any of the three protocols.
type costClient struct {
	*costCluster
	at      *rackMachine
	id      int
	conn    net.Conn
	replies *bufio.Reader
	web     *http.Transport

	watch    pb.Watch_WatchClient
	endWatch context.CancelFunc
	waiting  chan struct{} // closed when the step in the background has ended
}

func (c *costCluster) connect(at *rackMachine, id int) *costClient {
	conn, err := c.client.Dial(c.ctx, at.ip.String()+":7379")
	c.must(err)
	return &costClient{
		costCluster: c, at: at, id: id, conn: conn, replies: bufio.NewReader(conn),
		web: &http.Transport{DialContext: c.client.DialContext}, endWatch: func() {},
	}
}

func (c *costClient) close() {
	_ = c.conn.Close()
	c.web.CloseIdleConnections()
	c.endWatch()
}

var (
	repeatedText = regexp.MustCompile(`<(\d+)\|([^>]*)>`)
	sizedValue   = regexp.MustCompile(`\{\d+\}`)
)

// send runs a step for request number n. A step is a pipeline whose commands end with ";", a call
// of etcd's API, or an HTTP request. It fails the test with an error or a nil reply. In its text:
//
//	#  %  ^   are n, the client's number, and a number that rises with each step
//	{200}     is a value of 200 bytes
//	<3|a@ >   is "a0 a1 a2 "
//	_;        writes a page of other data
//	lock k    takes and releases the lock k with the SDK, which finds the leader
//	?step     may get nil
//	&step     waits in the background, and "&" alone waits for its end
func (c *costClient) send(step string, n int) {
	if rest, ok := strings.CutPrefix(step, "&"); ok {
		c.background(rest, n)
		return
	}
	var err error
	switch text := c.expand(step, n); {
	case text == "":
	case strings.HasPrefix(text, "etcd "):
		words := append(strings.Fields(text), "")
		err = c.callEtcd(words[1], []byte(words[2]), []byte(words[3]))
	case strings.HasPrefix(text, "lock "):
		err = c.lockAndRelease(strings.TrimPrefix(text, "lock "))
	case strings.Contains(text, " /v1/"):
		words := append(strings.Fields(text), "")
		err = c.callConsul(words[0], words[1], words[2])
	default:
		err = c.pipeline(strings.CutPrefix(text, "?"))
	}
	if err != nil {
		c.t.Errorf("%.80s: %v", step, err)
	}
}

func (c *costClient) expand(step string, n int) string {
	step = strings.NewReplacer("#", strconv.Itoa(n), "%", strconv.Itoa(c.id), "^", fmt.Sprint(c.serial.Add(1))).Replace(step)
	step = repeatedText.ReplaceAllStringFunc(step, func(match string) string {
		parts := repeatedText.FindStringSubmatch(match)
		times, _ := strconv.Atoi(parts[1])
		var all strings.Builder
		for i := range times {
			all.WriteString(strings.ReplaceAll(parts[2], "@", strconv.Itoa(i)))
		}
		return all.String()
	})
	step = strings.ReplaceAll(step, "_;", "SET filler {4200};")
	return sizedValue.ReplaceAllStringFunc(step, func(match string) string {
		bytes, _ := strconv.Atoi(strings.Trim(match, "{}"))
		return strings.Repeat("v", bytes)
	})
}

func (c *costClient) background(step string, n int) {
	if step == "" {
		<-c.waiting
		return
	}
	other, done := c.connect(c.at, c.id), make(chan struct{})
	c.waiting = done
	go func() {
		defer close(done)
		defer other.close()
		other.send(step, n)
	}()
	time.Sleep(8 * costTrip) // in virtual time, so the step waits by then
}

func (c *costClient) pipeline(text string, mayGetNil bool) error {
	text = strings.ReplaceAll(strings.TrimSuffix(text, ";")+";", ";", "\r\n")
	if _, err := io.WriteString(c.conn, text); err != nil {
		return err
	}
	for range strings.Count(text, "\n") {
		reply, err := rig.ReadReply(c.replies)
		if err != nil {
			return err
		}
		for _, r := range append(reply.Elements, reply) {
			if r.Kind() == '-' || r.IsNil() && !mayGetNil {
				return errors.New(r.Line)
			}
		}
	}
	return nil
}

func (c *costClient) lockAndRelease(name string) error {
	options := lock.Options{Value: "process 4711 on web-1"} // the length of the default depends on the machine
	held, err := options.Acquire(c.ctx, c.programs[c.id], name, time.Minute)
	if err != nil {
		return err
	}
	return held.Release()
}

func (c *costClient) callEtcd(verb string, key, value []byte) (err error) {
	kv, put := pb.NewKVClient(c.grpc[c.at]), &pb.PutRequest{Key: key, Value: value}
	switch verb {
	case "put":
		_, err = kv.Put(c.ctx, put)
	case "update":
		_, err = kv.Txn(c.ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_ModRevision{}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
		})
	case "get":
		_, err = kv.Range(c.ctx, &pb.RangeRequest{Key: key})
	case "list":
		_, err = kv.Range(c.ctx, &pb.RangeRequest{Key: key, RangeEnd: []byte(string(key) + "\xff")})
	case "grant":
		_, err = pb.NewLeaseClient(c.grpc[c.at]).LeaseGrant(c.ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 3600})
	case "renew":
		err = c.renewLease()
	case "watch":
		err = c.startWatch(key)
	case "event":
		_, err = c.watch.Recv()
	default:
		err = errors.New("no such call")
	}
	return err
}

func (c *costClient) renewLease() error {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	stream, err := pb.NewLeaseClient(c.grpc[c.at]).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}) // Recv fails too
	_, err = stream.Recv()
	return err
}

func (c *costClient) startWatch(key []byte) (err error) {
	c.endWatch()
	ctx, cancel := context.WithCancel(c.ctx)
	c.endWatch = cancel
	if c.watch, err = pb.NewWatchClient(c.grpc[c.at]).Watch(ctx); err != nil {
		return err
	}
	_ = c.watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}}) // Recv fails too
	_, err = c.watch.Recv()
	return err
}

func (c *costClient) callConsul(method, path, body string) error {
	if strings.HasSuffix(path, "index=") {
		path += fmt.Sprint(c.at.node().Group().AppliedIndex())
	}
	request, err := http.NewRequestWithContext(c.ctx, method, "http://"+c.at.ip.String()+":8379"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	answer, err := c.web.RoundTrip(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", answer.Status, text)
	}
	return err
}
