package gossip

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Book has the addresses of the other nodes. Each node announces its own address by gossip, and a
// file keeps all addresses for the next process. Raft's configuration only has ids. An outdated
// address does no harm: a connection names the node that it is for, and any other node refuses it.
type Book struct {
	self string // node id

	mu    sync.Mutex
	known map[string]Member // all nodes that were ever seen, by id
	alive map[string]Member // the nodes that are alive, with the addresses that gossip has for them
	saved []Member

	Seeds []string // gossip addresses from an older version's file, which has no ids; set by Load
}

// NewBook returns an empty book. The argument is the id of this node.
func NewBook(self string) *Book {
	return &Book{self: self, known: map[string]Member{}, alive: map[string]Member{}}
}

// See records what a node says about itself.
func (b *Book) See(m Member, alive bool) {
	if m.ID == b.self {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if alive {
		b.alive[m.ID] = m
		b.setLocked(m)
		return
	}
	delete(b.alive, m.ID)
	if b.known[m.ID].ID == "" {
		b.known[m.ID] = m
	}
}

// Move records the address at which a node has answered. Gossip may not know that address yet.
func (b *Book) Move(m Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setLocked(m)
}

// setLocked keeps the clients' addresses if m lacks them.
func (b *Book) setLocked(m Member) {
	old := b.known[m.ID]
	m.RespAddr, m.HTTPAddr = cmp.Or(m.RespAddr, old.RespAddr), cmp.Or(m.HTTPAddr, old.HTTPAddr)
	b.known[m.ID] = m
}

// Complete records those of a node's addresses for clients that gossip lacks (Gossip.SetSelf).
func (b *Book) Complete(id, respAddr, httpAddr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m, known := b.known[id]
	if !known {
		return
	}
	if b.alive[id].RespAddr == "" {
		m.RespAddr = respAddr
	}
	if b.alive[id].HTTPAddr == "" {
		m.HTTPAddr = httpAddr
	}
	b.known[id] = m
}

// Reached is Move for a node of which only the peer address is new. A member may have none so far.
func (b *Book) Reached(id, peerAddr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.known[id]
	m.ID, m.PeerAddr = id, peerAddr
	b.known[id] = m
}

// moved returns what gossip says about the nodes that Move has recorded at another address.
func (b *Book) moved() (out []Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, m := range b.alive {
		if m.PeerAddr != b.known[id].PeerAddr {
			out = append(out, m)
		}
	}
	return out
}

// setCluster records that a known node belongs to another cluster now, after "raftcask recover".
func (b *Book) setCluster(id, clusterID string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m, ok := b.known[id]; ok {
		m.ClusterID = clusterID
		b.known[id] = m
	}
}

// Forget drops nodes that are neither alive nor members. Otherwise gossip would look for them for
// ever.
func (b *Book) Forget(members []raft.Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.known, func(id string, _ Member) bool {
		isMember := slices.ContainsFunc(members, func(s raft.Server) bool { return string(s.ID) == id })
		_, alive := b.alive[id]
		return !isMember && !alive
	})
}

// Get returns what is known about a node. The result is empty if the node was never seen.
func (b *Book) Get(id string) Member {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.known[id]
}

// Look is like Get, and also reports whether the node is alive.
func (b *Book) Look(id string) (m Member, alive bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, alive = b.alive[id]
	return b.known[id], alive
}

// Alive returns the other nodes that are alive, sorted by id.
func (b *Book) Alive() []Member {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []Member
	for id := range b.alive {
		out = append(out, b.known[id])
	}
	sortByID(out)
	return out
}

// InCluster returns the other nodes that were seen in a cluster, whether they are alive or not,
// sorted by id. It leaves out a node that has lost its data: another one runs under its name.
func (b *Book) InCluster() []Member {
	b.mu.Lock()
	defer b.mu.Unlock()
	running := map[string]bool{datadir.NameOf(b.self): true}
	for id := range b.alive {
		running[datadir.NameOf(id)] = true
	}
	var out []Member
	for id, m := range b.known {
		if _, alive := b.alive[id]; m.ClusterID != "" && (alive || !running[datadir.NameOf(id)]) {
			out = append(out, m)
		}
	}
	sortByID(out)
	return out
}

// IDs returns the ids of all other nodes that are known, sorted.
func (b *Book) IDs() []string { return slices.Sorted(maps.Keys(b.everSeen())) }

// everSeen returns all other nodes that are known.
func (b *Book) everSeen() map[string]Member {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.known)
}

// DialAddr returns the address for dialing a node. It contains the id, so that no other node
// answers.
func (b *Book) DialAddr(id string) (string, error) {
	m := b.Get(id)
	if m.PeerAddr == "" {
		return "", fmt.Errorf("no address of %s is known", id)
	}
	return id + "@" + m.PeerAddr, nil
}

// Load reads the address book of an earlier process. Older versions saved only a list of gossip
// addresses. Load accepts such a list too: a member that is started without --join has no other way
// to find the other nodes.
func (b *Book) Load(fs vfs.FS, dir string) error {
	data, err := vfs.ReadFile(fs, filepath.Join(dir, datadir.PeersFile))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if json.Unmarshal(data, &b.Seeds) == nil {
		return nil
	}
	b.Seeds = nil // Unmarshal may have set some of them before it failed
	var list []Member
	if err := json.Unmarshal(data, &list); err != nil {
		return fmt.Errorf("%s: %w", datadir.PeersFile, err)
	}
	for _, m := range list {
		b.known[m.ID] = m
	}
	b.saved = list
	return nil
}

// Save writes the last known addresses of the members and of all nodes that are alive. If nothing
// has changed, it writes nothing.
func (b *Book) Save(fs vfs.FS, dir string, members []raft.Server) error {
	now := b.Alive()
	for _, s := range members {
		known := b.Get(string(s.ID))
		if known.ID != "" && !slices.ContainsFunc(now, func(m Member) bool { return m.ID == known.ID }) {
			now = append(now, known)
		}
	}
	sortByID(now)
	if len(now) == 0 || reflect.DeepEqual(now, b.saved) {
		return nil
	}
	data, _ := json.Marshal(now) // never fails (SetSelf)
	if err := vfs.WriteFileAtomic(fs, dir, datadir.PeersFile, data); err != nil {
		return err
	}
	b.saved = now
	return nil
}

func sortByID(list []Member) {
	slices.SortFunc(list, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
}
