package server

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"
)

func withSentinels(t *testing.T, test func(r *rack)) {
	withRack(t, 3, func(cfg *Config) {
		cfg.Sentinel.Bind, cfg.Policy.SentinelName = strings.Replace(cfg.Resp.Bind, ":7379", ":26379", 1), "shop"
	}, test)
}

func (m *rackMachine) dialSentinel() rackConn {
	t := m.rack.t
	conn, err := m.rack.client.Dial(t.Context(), m.ip.String()+":26379")
	if err != nil {
		t.Fatal(err)
	}
	return rackConn{t, conn, bufio.NewReader(conn)}
}

func TestSentinelPortGivesNoDataAndNoMessagesOfApplications(t *testing.T) {
	t.Parallel()
	withSentinels(t, func(r *rack) {
		m := r.leader()
		listener := m.dialSentinel()
		listener.send("PSUBSCRIBE *").gets("psubscribe")
		listener.send("SUBSCRIBE chat").gets("subscribe")
		m.dial().send("PUBLISH chat hello").gets(":0")
		time.Sleep(time.Second)
		listener.send("PING").gets("pong")
		for _, line := range []string{
			"GET first", "ONCE s 1 DEL first", "RAFTCASK READ ANY GET first", "MONITOR", "CLIENT PAUSE 1", "ACL LIST",
		} {
			m.dialSentinel().send(line).gets("-ERR unknown")
		}
	})
}

// rueidis fails to connect if a Sentinel refuses CLIENT TRACKING.
func TestSentinelPortAcceptsTrackingAndNamesNoKey(t *testing.T) {
	t.Parallel()
	withSentinels(t, func(r *rack) {
		m := r.leader()
		m.dialSentinel().send("CLIENT TRACKING ON OPTIN").gets("+OK")
		tracker := m.dialSentinel()
		id, err := tracker.send("CLIENT ID").in.ReadString('\n')
		if err != nil {
			r.t.Fatal(err)
		}
		redirected := "CLIENT TRACKING ON BCAST REDIRECT " + strings.Trim(id, ":\r\n")
		m.dial().send(redirected).gets("-ERR The client ID")
		tracker.send(redirected).gets("+OK")
		tracker.send("SUBSCRIBE __redis__:invalidate").gets("subscribe")
		m.dial().send("SET secret 1").gets("+OK")
		time.Sleep(time.Second)
		tracker.send("PING").gets("pong")
	})
}

func TestUnknownMasterIsLoggedWithTheSetting(t *testing.T) {
	t.Parallel()
	withSentinels(t, func(r *rack) {
		m := r.leader()
		m.dial().send("SENTINEL GET-MASTER-ADDR-BY-NAME shop").gets(m.ip.String() + " 7379")
		m.dialSentinel().send("SENTINEL MASTER mymaster").gets("-ERR No such master")
		if log := r.log.String(); !strings.Contains(log, "--sentinel-name") || !strings.Contains(log, "asked=mymaster sentinel_name=shop") {
			r.t.Error("the log does not name both masters and the setting")
		}
	})
}

func TestSentinelTellsWhichNodesAreDownAndBack(t *testing.T) {
	t.Parallel()
	withSentinels(t, func(r *rack) {
		roles := r.roles()
		leader, own, other := roles[0], roles[1], roles[2]
		listener := own.dialSentinel()
		listener.send("PSUBSCRIBE ?sdown").next()
		hears := func(channel string) {
			listener.gets(fmt.Sprintf("pmessage ?sdown %s slave %s:7379 %[2]s 7379 @ shop %s 7379", channel, other.ip, leader.ip))
			listener.gets("pmessage ?sdown " + channel + " sentinel ")
		}
		monitor := own.dialSentinel()
		says := func(line, want string) {
			if got := monitor.send(line).next(); !strings.Contains(got, want) {
				r.t.Errorf("%s lacks %q: %s", line, want, got)
			}
		}
		r.kill(other)
		hears("+sdown")
		says("SENTINEL SENTINELS shop", "ip "+other.ip.String()+" port 26379")
		r.start(other)
		hears("-sdown")
		r.kill(leader, other)
		listener.gets("pmessage ?sdown +sdown master shop " + leader.ip.String() + " 7379")
		says("INFO sentinel", "name=shop,status=odown")
		says("SENTINEL MASTERS", "flags s_down,o_down,master")
		says("SENTINEL CKQUORUM shop", "-NOQUORUM")
	})
}

// Lettuce asks only the first Sentinel that completes the handshake.
func TestSentinelThatIsCutOffLetsClientsGoToTheNextOne(t *testing.T) {
	t.Parallel()
	withSentinels(t, func(r *rack) {
		roles := r.roles()
		old := roles[0]
		heal := (&holding{rack: r}).cut(old, false)
		roles[1].dialSentinel().send("HELLO 2").gets("server") // an election only delays it
		if got := old.dialSentinel().send("HELLO 2").next(); strings.HasPrefix(got, "server") {
			r.t.Errorf("the handshake got %s", got)
		}
		heal()
		r.awaitWhole()
		old.dialSentinel().send("HELLO 2").gets("server")
	})
}
