package command

// Keyspace events tell subscribers what a command has done to a key. A command reports each one
// with notify, after the write. The event then travels in the log entry of that write, and is taken
// back with it.

// eventClass is a set of the classes that notify-keyspace-events switches on and off.
type eventClass uint16

// The classes, with their letters in the setting.
const (
	eventGeneric eventClass = 1 << iota // g: del, expire, rename_from …
	eventString                         // $
	eventList                           // l
	eventSet                            // s
	eventHash                           // h
	eventZset                           // z
	eventExpired                        // x: the leader reports it, and no command does
	eventEvicted                        // e: never reported, because no key is evicted
	eventStream                         // t
	eventModule                         // d: never reported
	eventNew                            // n: the leader reports it, and no command does
	eventKeyMiss                        // m: never reported, because reads are not in the log
)

// notifier is a Tx that can report events.
type notifier interface {
	// Notifies reports whether a class of events is switched on.
	Notifies(class uint16) bool
	// Notify adds an event to the transaction.
	Notify(db int, event string, key []byte)
}

// notify reports a keyspace event, such as notify(tx, eventList, "lpush", key). The key is the one
// that the client has named. While the class is switched off, notify does nothing.
func notify(tx Tx, class eventClass, event string, key []byte) {
	if n, ok := as[notifier](tx); ok && n.Notifies(uint16(class)) {
		n.Notify(databaseNumber(tx), event, key)
	}
}

// databaseNumber returns the number of the database that tx shows.
func databaseNumber(tx Tx) int {
	if db, ok := as[interface{ Database() int }](tx); ok {
		return db.Database()
	}
	return 0
}
