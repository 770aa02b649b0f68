package world

// judge looks for one kind of failure. promise is its sentence in docs/guarantees.md.
//
// Whoever acts for a judge calls record.judged each time that the judge could have objected, and
// record.excused each time that the conditions keep it from judging. A search fails if a judge has
// hardly judged.
type judge struct{ name, promise string }

// allJudges lets the report also show the judges that were never asked.
var allJudges []judge

func newJudge(name, promise string) judge {
	allJudges = append(allJudges, judge{name, promise})
	return judge{name, promise}
}

const (
	durable      = "An OK means that a majority of the voters has the write on disk."
	sameData     = "All nodes that have applied the same entry have the same data, also after a restart."
	linearizable = "Reads and writes are linearizable through any node."
)

// The judges of safety.
var (
	rightAnswers   = newJudge("answers", linearizable)
	oneLeader      = newJudge("one leader", linearizable)
	oneVote        = newJudge("one vote", linearizable)
	keepsItsVote   = newJudge("keeps its vote", linearizable)
	wholeLog       = newJudge("whole log", durable)
	onDisks        = newJudge("on the disks", durable)
	keepsItsID     = newJudge("keeps its id", "A node distrusts or heals its directory only if that is damaged, set back or empty.")
	sameReplicas   = newJudge("same replicas", sameData)
	sameAfterCrash = newJudge("same after a crash", sameData)
	wholeOrder     = newJudge("whole order", linearizable)
	onlyOnce       = newJudge("only once", "Once a client has an answer for a number, no copy of that request takes effect any more.")
	staysExpired   = newJudge("stays expired", "A key or field that a read has found expired never comes back.")
	unknownIsOver  = newJudge("unknown is final", "may have been applied, but will not be applied later")
	timelyExpiry   = newJudge("expiry", "A key ends within a second of its time to live, even if wall clocks are set.")
)

// The judges of etcd's API and of client-side caches.
var (
	etcdAnswers = newJudge("etcd answers", "etcd's ranges, puts, deletions, transactions and leases are linearizable, in the order of their revisions.")
	etcdEvents  = newJudge("etcd events", "A watch or an observer gets exactly the committed events that it has asked for, in order, unless a compaction has taken them.")
	oneHolder   = newJudge("one holder", "A lock or an election has one holder, which keeps it until it lets go or its lease ends.")
	lockPasses  = newJudge("lock passes", "The next waiter then gets it, with a higher revision as its fencing token.")
	rightsHold  = newJudge("rights", "A node obeys the users and roles that it shows, also on open connections and watches.")
	freshCaches = newJudge("fresh caches", "A node that answers invalidates a changed key within 4 s, in the order of the writes, or closes the connection.")
)

// The judges of progress.
var (
	comesBack      = newJudge("comes back", "When all faults have ended, every node serves again.")
	staysUp        = newJudge("stays up", "A node stops by itself only if its disk fails.")
	majorityServes = newJudge("majority serves", "A healthy majority serves, whatever the other nodes do.")
	sdkHolder      = newJudge("SDK holder", livingHolder)
	etcdHolder     = newJudge("etcd holder", livingHolder)
	consulHolder   = newJudge("Consul holder", livingHolder)
	plainHolder    = newJudge("plain holder", livingHolder)
	deadHolder     = newJudge("dead holder", "A dead holder's lease ends on time.")
	hiddenLease    = newJudge("hidden lease", "A lease that an outage has hidden from its holder still exists afterwards.")
	watchGoesOn    = newJudge("watch goes on", "A watch outlives any outage, and then misses nothing and repeats nothing.")
	watcherHears   = newJudge("watcher hears", "A node that cannot serve lets its clients move on.")
	requireLeader  = newJudge("require leader", "An ordinary election ends no stream.")
	workerGoesOn   = newJudge("worker goes on", "a node holds commands while it has no leader")
	ownWrites      = newJudge("own writes", "A client never goes back in time at one node.")
	sdkFailsOver   = newJudge("SDK fails over", "The SDK fails over as fast as a plain client.")
)

const livingHolder = "A living holder keeps its lock or lease while it can reach a node of the majority."

// The judges of the scrub, of backups and of disaster recovery.
var (
	scrubFinds       = newJudge("scrub finds", "The scrub finds damage in a sealed segment that nobody reads.")
	soundDisk        = newJudge("sound disk", "A node reports no damage on a sound disk.")
	wholeBackup      = newJudge("whole backup", "A complete backup is on disk, has every write that was acknowledged before it began, and restores exactly the data at its last entry. A backup that fails leaves the earlier one whole.")
	continuousBackup = newJudge("continuous backup", "A continuous backup outlives any outage, and restores exactly each moment that it lists.")
	newCluster       = newJudge("new cluster", "After a restore or a disaster recovery, the new cluster serves exactly the data of the backup, or of the newest directory that survived.")
)

// The judges of zones.
var (
	votesSpread  = newJudge("votes spread", zonePromise)
	outlivesZone = newJudge("outlives a zone", zonePromise)
)

const zonePromise = "No zone keeps half of the votes if members elsewhere can take them, and the cluster then outlives the loss of any zone."
