package transition

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

func TestManyClientsDoNotDisplaceAConnectedOneAndAreForgotten(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var s State
		from := func(i int) net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, byte(i>>8), byte(i)), Port: i} }
		s.Note(vitals.LacksTLS, "Redis", from(0))
		for i := 1; i <= 2*maxRemembered; i++ {
			s.Note(vitals.LacksTLS, "Redis", from(i))()
			time.Sleep(time.Second)
		}
		list := s.Lacking(vitals.LacksTLS)
		got := fmt.Sprint(list.Clients[:2], len(list.Clients)+list.Unlisted)
		if want := "[{10.0.0.0 Redis 1 0} {10.0.7.208 Redis 0 1000}] 1000"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		time.Sleep(rememberTime)
		if list := s.Lacking(vitals.LacksTLS); len(list.Clients) != 1 {
			t.Errorf("a day later: %v", list)
		}
	})
}
