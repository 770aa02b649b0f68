package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

func card(n *harness.Node) string { return "[data-node=" + n.ID + "]" }

// TestOpenPageTellsTheTruthThroughFailures keeps one page open while its cluster breaks.
func TestOpenPageTellsTheTruthThroughFailures(t *testing.T) {
	c, network := harness.StartOnNetwork(t, 3)
	leader, own := c.Leader(), c.Follower()
	third := c.Others(leader, own)[0]
	awaitLevel(t, own)
	b := openBrowser(t)
	b.open(own, "/")
	b.sees(".verdict", "Writes are safe, and the cluster can lose one node", "2 of 3 disks")
	b.sees(card(leader), "leader", "Safe to stop, one node at a time")

	t.Log("the charts count the clients of other nodes")
	harness.Eventually(t, testTimeout, "writes in the chart", func() error {
		c.MustWrite("k", 20, third)
		if got := b.text(".row:first-child strong"); got == "0" || got == "–" {
			return fmt.Errorf("it shows %s", got)
		}
		return nil
	})

	t.Log("a trace names the entry of a real write")
	b.follow("/write")
	b.fill("#trace-key", "followed")
	b.click("#follow", "")
	b.sees("#trace", "It is stored on the disks of "+leader.ID+" and ", "Syncs its disk", "of it on the disk")
	b.sees("#trace", fmt.Sprintf("is entry %s of the log", b.eval(fmt.Sprintf("(%d).toLocaleString('en-US')", run(t, own, "GETREV", "followed").([]any)[1]))))
	b.click("#follow", "")
	b.sees("#trace", "nothing was written")

	t.Log("the leader is killed")
	b.follow("/")
	leader.Kill()
	b.sees(".verdict", "Writes go on, but the cluster can lose no further node", "raftcask cluster replace "+leader.ID)
	b.sees(card(leader), "does not answer", "figures from")
	b.sees("#checks summary", "2 as above")
	b.holds("!/does not answer|next failure/.test(document.querySelector('#checks > .findings').textContent)")
	b.sees(card(third), "Do not stop")
	b.sees(".events", leader.ID+" stopped answering", c.Leader().ID+" was elected")

	t.Log("a removal that would end the majority cannot be confirmed")
	b.click(card(third), "")
	b.click("#remove", "")
	b.sees("dialog", "no majority", "could take no writes", "raftcask cluster remove "+third.ID+" --addr "+own.Resp)
	b.holds("document.querySelector('#confirm').disabled")
	b.follow("/")
	leader.Start()
	b.sees(".verdict", "Writes are safe")
	b.sees(".events", leader.ID+" was restarted")

	t.Log("the page's node is cut off")
	run(t, own, "RPUSH", "jobs", "waiting")
	run(t, own, "SET", "mode", "before")
	b.follow("/keys?key=mode")
	b.sees("#value", "before")
	cut := netfault.Rule{Cut: true}
	harness.Partition(c, network, []*harness.Node{own}, cut, cut)
	b.sees("#age", "Not current")
	run(t, third, "SET", "mode", "after")
	b.sees(".pulse", "No majority")
	b.open(own, "/queues") // a page that is opened only now
	b.sees("#queues", "waiting")
	b.sees("#age", "own copy", " ago")
	b.follow("/keys")
	b.click("#entries a", "mode")
	b.sees("#value", "before")
	b.sees("#age", "own copy", " ago")
	b.click("#edit", "")
	b.click("#save", "")
	b.sees("#conflict", "Nothing was changed")
	b.click("dialog button", "Cancel")
	harness.Partition(c, network, []*harness.Node{own}, netfault.Rule{}, netfault.Rule{})
	b.sees("#value", "after")
	b.lacks("main .notice")

	t.Log("the page's node dies")
	b.follow("/")
	b.sees(".verdict", "Writes are safe")
	own.Kill()
	b.sees("#old", own.ID+" does not answer", "What you see is from")
	b.sees("h1", "not known")
	b.sees(card(third), "Not known whether it is safe to stop")
	b.click("#old a", third.ID)
	b.sees(".verdict", own.ID+" does not answer. Start it again")
	b.lacks("#old .notice")
}

func TestNodeStartedWithoutMajorityShowsKeysOfUnknownAge(t *testing.T) {
	c := harness.StartCluster(t, 3)
	own := c.Leader()
	awaitLevel(t, own)
	run(t, own, "SET", "mode", "kept")
	admin := harness.DialRedis(t, own.Resp)
	admin.Do("ACL", "SETUSER", "default", ">secret")
	admin.Do("AUTH", "secret")
	admin.Do("SET", "last", "") // the node knows after its restart that the entries before are committed
	for _, n := range c.Nodes {
		n.Kill()
	}
	own.Start()
	b := openBrowser(t)
	harness.Eventually(t, testTimeout, "the node answers", func() error {
		response, err := http.Get("http://" + own.HTTP + "/ui/")
		if err != nil {
			return err
		}
		return response.Body.Close()
	})
	b.open(own, "/keys?key=mode")
	b.fill("#password", "secret"+kb.Enter)
	b.sees("#value", "kept")
	b.sees("#age", "its age is not known")
}

func TestNodeWithAnEmptyDiskIsNotCalledDown(t *testing.T) {
	c := harness.StartCluster(t, 3)
	own, emptied := c.Leader(), c.Follower()
	awaitLevel(t, own)
	emptied.Kill()
	emptied.RemoveData()
	emptied.Start()
	b := openBrowser(t)
	b.open(own, "/")
	b.sees(".verdict", emptied.ID+" waits to heal its data directory", "Stop no node")
	b.sees(".nodes", "Do not stop now")
	if text := b.text("main"); strings.Contains(text, "Safe to stop") {
		t.Errorf("the page contradicts itself: %s", text)
	}
}

func TestRestoredNodeIsNotShownAsACandidate(t *testing.T) {
	c := harness.StartCluster(t, 3)
	own, restored := c.Leader(), c.Follower()
	awaitLevel(t, own)
	restored.Stop()
	c.Others(own, restored)[0].Kill() // without a majority, the node cannot heal
	harness.MustCLI(t, time.Minute, "cask", "mark-restored", restored.Data)
	restored.Start()
	b := openBrowser(t)
	b.open(own, "/")
	b.sees(card(restored)+" .tag", "quarantined")
	if text := b.text(".verdict"); strings.Contains(text, "resume by themselves") {
		t.Errorf("the page counts the node's vote: %s", text)
	}
}

func TestChangesOfTheMembershipShowTheirResultFirst(t *testing.T) {
	c := harness.StartCluster(t, 3)
	own, next := c.Leader(), c.Follower()
	old := c.Others(own, next)[0]
	b := openBrowser(t)
	b.open(own, "/node?id="+next.ID)
	b.click("#transfer", "")
	b.sees("dialog", "raftcask cluster transfer "+next.ID)
	b.sees("[data-when=Afterwards]", "2 of 3", "1 node")
	b.click("#confirm", "")
	b.sees("dialog", "handed leadership to "+next.ID)
	c.AwaitNextLeader(own, testTimeout)

	b.open(own, "/node?id="+old.ID)
	b.click("#replace", "")
	b.fill("#successor", next.ID)
	b.sees("dialog", "votes already")
	b.fill("#successor", "n4")
	b.sees("dialog", "raftcask cluster replace "+old.ID+" n4", "No new node n4 is seen yet")
	b.click("#confirm", "")
	b.sees("dialog .notice", "start it with --join")
	n4 := harness.NewNode(t, c.Dir, "n4", "--join", own.Gossip)
	c.Nodes = append(c.Nodes, n4)
	n4.Start()
	b.sees("dialog", "n4 has replaced "+old.ID)
	c.AwaitVoters(own.ID, next.ID, "n4")

	b.open(own, "/node?id=n4")
	b.click("#remove", "")
	b.sees("[data-when=Afterwards]", "2 of 2", "no node")
	b.click("#confirm", "")
	b.sees("dialog", "n4 was removed")
	b.follow("/")
	b.sees(".events", "n4 joined", old.ID+" left the cluster", "n4 left the cluster")
}
