package world

// judge looks for one kind of failure. promise is its sentence in docs/guarantees.md.
type judge struct{ name, promise string }

const (
	durable      = "An OK means that a majority of the voters has the write on disk."
	linearizable = "Reads and writes are linearizable through any node."
)

// The judges of safety.
var (
	rightAnswers  = judge{"answers", linearizable}
	oneLeader     = judge{"one leader", linearizable}
	oneVote       = judge{"one vote", linearizable}
	wholeLog      = judge{"whole log", durable}
	onDisks       = judge{"on the disks", durable}
	unknownIsOver = judge{"unknown is final", "may have been applied, but will not be applied later"}
	timelyExpiry  = judge{"expiry", "A key ends within a second of its time to live, even if wall clocks are set."}
)

// The judges of progress.
var (
	comesBack      = judge{"comes back", "When all faults have ended, every node serves again."}
	staysUp        = judge{"stays up", "A node stops by itself only if its disk fails."}
	majorityServes = judge{"majority serves", "A healthy majority serves, whatever the other nodes do."}
	sdkHolder      = judge{"SDK holder", livingHolder}
	etcdHolder     = judge{"etcd holder", livingHolder}
	consulHolder   = judge{"Consul holder", livingHolder}
	plainHolder    = judge{"plain holder", livingHolder}
	deadHolder     = judge{"dead holder", "A dead holder's lease ends on time."}
	watchGoesOn    = judge{"watch goes on", "A watch outlives any outage, and then misses nothing and repeats nothing."}
	watcherHears   = judge{"watcher hears", "A node that cannot serve lets its clients move on."}
	requireLeader  = judge{"require leader", "An ordinary election ends no stream."}
	workerGoesOn   = judge{"worker goes on", "a node holds commands while it has no leader"}
	ownWrites      = judge{"own writes", "A client never goes back in time at one node."}
	sdkFailsOver   = judge{"SDK fails over", "The SDK fails over as fast as a plain client."}
)

const livingHolder = "A living holder keeps its lock or lease while it can reach a node of the majority."
