package world

// checker looks for one kind of failure. promise is its sentence in docs/guarantees.md, or in the
// page on locks or on the SDK.
//
// Whoever acts for a checker calls record.checked each time that the checker could have objected,
// and record.excused each time that the conditions keep it from checking. A search fails if a
// checker has hardly checked.
type checker struct{ name, promise string }

// allCheckers lets the report also show the checkers that were never asked.
var allCheckers []checker

func newChecker(name, promise string) checker {
	allCheckers = append(allCheckers, checker{name, promise})
	return checker{name, promise}
}

const (
	durable      = "An OK means that a majority of the voters has the write on disk."
	sameData     = "At the same log entry, all nodes have the same data."
	linearizable = "Reads and writes are linearizable."
)

// The checkers of safety.
var (
	rightAnswers   = newChecker("answers", linearizable)
	oneLeader      = newChecker("one leader", linearizable)
	oneVote        = newChecker("one vote", linearizable)
	keepsItsVote   = newChecker("keeps its vote", linearizable)
	promiseKept    = newChecker("promise kept", "With `--read-lease`, the other nodes promise the leader, for 0.4 s at a time, to elect nobody else.")
	wholeLog       = newChecker("whole log", durable)
	onDisks        = newChecker("on the disks", durable)
	keepsItsID     = newChecker("keeps its id", "a node is quarantined or healed only for these causes")
	sameReplicas   = newChecker("same replicas", sameData)
	sameAfterCrash = newChecker("same after a crash", sameData)
	onlyCommitted  = newChecker("restart applies only commits", "A restart applies nothing that was not committed.")
	rightCommands  = newChecker("commands", linearizable)
	rightSequences = newChecker("sequences", "is atomic and serializable.")
	rightDialogs   = newChecker("dialogs", linearizable)
	minorityWaits  = newChecker("minority waits", "A node that cannot reach the leader answers only [stale reads](#stale-reads)")
	rightRefusals  = newChecker("refusals", "A node refuses a valid command only for these causes")
	leavesNothing  = newChecker("rest", "A client that leaves keeps no place in any queue")
	wholeOrder     = newChecker("whole order", linearizable)
	onlyOnce       = newChecker("only once", "Once you have an answer for a number, no copy with that number or a lower one takes effect.")
	staysExpired   = newChecker("stays expired", "A key or field that you have found expired never comes back.")
	unknownIsOver  = newChecker("unknown is final", "may have been applied, but will not be applied later")
	sameSettings   = newChecker("settings", "They survive failovers, restarts and backups")
	timelyExpiry   = newChecker("expiry", "A key ends within a second of its time to live, even if one machine's clock is wrong or is set")
)

// The checkers of etcd's API and of client-side caches.
var (
	etcdAnswers = newChecker("etcd answers", "Ranges, puts, deletions, transactions and leases are linearizable, in the order of their revisions.")
	etcdEvents  = newChecker("etcd events", "Watches and observers get exactly the committed events, in order, unless a compaction has taken them.")
	oneHolder   = newChecker("one holder", "You hold a lock or an election alone, until you release it or your lease ends.")
	lockPasses  = newChecker("lock passes", "The next waiter then gets it, with a higher revision as its fencing token.")
	rightsHold  = newChecker("rights", "Changes of users and roles also apply to open connections and watches.")
	freshCaches = newChecker("fresh caches", "A node that answers invalidates a changed key within 4 s, in the order of the writes, or disconnects you.")
)

// The checkers of what a node may conclude after it was frozen or cut off.
var (
	givenUpStaysOut  = newChecker("given-up write", "so that it does not undo later ones")
	readerIsAnswered = newChecker("reader is answered", "You get an answer within `--leader-wait`")
	rightVerdicts    = newChecker("logins", "A login is a read.")
	nilIsARead       = newChecker("nil is a read", linearizable)
)

// The checkers of package client/lock.
var (
	oneSDKHolder        = newChecker("one SDK holder", "A lock lets one process at a time do something.")
	tokensRise          = newChecker("tokens rise", "Each holder has a higher token than all earlier ones.")
	lineKeepsOrder      = newChecker("line keeps its order", "Waiters get the lock in the order of their arrival")
	lineMoves           = newChecker("line moves", "A release hands the lock to the first waiter")
	lineIgnoresFollower = newChecker("lock beside an unwell follower", "A slow, frozen or cut-off follower delays no handover.")
	lockLeavesNoKeys    = newChecker("lock leaves no keys", "The last release then deletes all keys of the lock")
)

// The checkers of progress.
var (
	comesBack      = newChecker("comes back", "When the faults end, every node serves again.")
	staysUp        = newChecker("stays up", "A node exits by itself only for these causes")
	stopsInTime    = newChecker("stops in time", "its node shuts down gracefully | gets its replies, and is disconnected.")
	majorityServes = newChecker("majority serves", healthyMajority)
	writesGoOn     = newChecker("writes go on", healthyMajority)
	sdkHolder      = newChecker("SDK holder", livingHolder)
	etcdHolder     = newChecker("etcd holder", livingHolder)
	consulHolder   = newChecker("Consul holder", livingHolder)
	plainHolder    = newChecker("plain holder", livingHolder)
	deadHolder     = newChecker("dead holder", "If your program dies, its lease ends on time")
	hiddenLease    = newChecker("hidden lease", "does not count against your lease")
	watchGoesOn    = newChecker("watch goes on", "Your watch survives any outage, and misses and repeats nothing.")
	watcherHears   = newChecker("watcher hears", "A node that cannot serve lets its clients fail over.")
	requireLeader  = newChecker("require leader", "An ordinary election closes no gRPC stream.")
	workerGoesOn   = newChecker("worker goes on", "a node holds commands while it has no leader")
	waiterWakes    = newChecker("waiter wakes", healthyMajority)
	ownWrites      = newChecker("own writes", "At one node, you never read older data than it has reported to anybody")
	sdkFailsOver   = newChecker("SDK fails over", "It fails over as fast as a plain Redis client.")
)

const healthyMajority = "A healthy majority serves, whatever the other nodes do."

const livingHolder = "You keep a lock or lease while your renewals reach a node of the majority."

// The checkers of the scrub, of backups and of disaster recovery.
var (
	scrubFinds       = newChecker("scrub finds", "A daily scrub also finds damage in the log's closed files, even if nobody reads them.")
	soundDisk        = newChecker("sound disk", "never on a sound disk")
	wholeBackup      = newChecker("whole backup", "is on disk, has every write that was acknowledged before it began, and restores exactly.")
	continuousBackup = newChecker("continuous backup", "A continuous backup survives any outage, and restores exactly each moment that it lists.")
	newCluster       = newChecker("new cluster", "A restore or a disaster recovery gives you exactly the data of the backup, or of the newest surviving directory")
)

// The checkers of restored volumes.
var (
	keepsNewest  = newChecker("declared restore", "A declared restore keeps the newest data, in any order and at any speed.")
	numbersRise  = newChecker("numbers rise", "No revision, fencing token or cursor is issued twice after it.")
	longestWins  = newChecker("longest log wins", "After a restart, nodes wait for a reachable voter with a longer log before they elect another.")
	outlastsFork = newChecker("another history", "A node that returns with another history does not stop a majority that serves.")
)

// The checkers of overload, and of a cluster without faults.
var (
	othersGoOn = newChecker("overload slows nobody else", "Overload slows those who cause it. It ends no lock, and causes no election and no `UNKNOWN`")
	keepsUp    = newChecker("follower keeps up", "A slow follower keeps up if its link and disk have the bandwidth, however long an fsync takes")
	zoneLeads  = newChecker("preferred zone leads", "moves to a healthy voter of your preferred zone")
	getsOut    = newChecker("gets out of a full memory", "At the memory limit, you can still consume jobs and delete keys, which frees memory.")
	staysCalm  = newChecker("calm elects nobody", "Without faults, the leader stays")
)

// The checkers of slow disks.
var (
	slowKeepsLocks = newChecker("slow disks keep locks", "Give a lock four times as long to live as your slowest fsync takes")
	slowAnswers    = newChecker("slow disks answer", "If all nodes are slow, it stays, and commands wait")
	slowHandsOver  = newChecker("slow leader hands over", "It hands over if its fsyncs keep taking over four times as long as those of a majority, plus 25 ms.")
	slowElects     = newChecker("slow disks elect", healthyMajority)
)

// The checkers of protected queues.
var (
	jobArrives     = newChecker("job arrives", redelivered)
	leavesNoRecord = newChecker("delivery ends", redelivered)
	oneProbe       = newChecker("one probe", "The node probes the connection first")
	workerStops    = newChecker("SDK worker stops", "A pop in flight first learns its outcome.")
	jobComesOnce   = newChecker("job comes once", "A job comes twice only after a failure, or if its worker disconnects.")
)

const redelivered = "popped job reaches a worker or returns to its queue."

// The checkers of zones.
var (
	votesSpread  = newChecker("votes spread", zonePromise)
	outlivesZone = newChecker("outlives a zone", zonePromise)
)

const zonePromise = "If other zones have enough members, no zone keeps half of the votes"
