package command

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const ownClients = differs("Without ID or --redis-mode single, it covers the connections of one node.")

// connectionRows are the commands that the client connection answers. Their code needs the state of
// the connection, so it is not in this package.
var connectionRows = []*Spec{
	row("ping", -1, Connection, "fast", noKeys, "connection", "1.0.0", "[message]", "Check that the node responds.", nil, WhileSubscribed),
	row("echo", 2, Connection, session, noKeys, "connection", "1.0.0", "message", "Return the message.", nil),
	row("hello", -1, Connection, handshake, noKeys, "connection", "6.0.0", "[protover [AUTH username password] [SETNAME clientname]]", "Choose the version of the protocol.", nil, Unrestricted),
	row("auth", -2, Connection, handshake, noKeys, "connection", "1.0.0", "[username] password", "Log in with a password.", nil, Unrestricted),
	row("quit", -1, Connection, handshake, noKeys, "connection", "1.0.0", "", "Close the connection.", nil, Unrestricted, NotQueued, WhileSubscribed),
	row("reset", 1, Connection, handshake, noKeys, "connection", "6.2.0", "", "Bring the connection back to its first state.", nil, Unrestricted, NotQueued, WhileSubscribed),
	row("select", 2, Connection, session, noKeys, "connection", "1.0.0", "index", "Choose one of the databases 0 to 15.", nil, differs("After a refused SELECT, commands on data are refused until another SELECT succeeds.")),
	explained(container(row("client", -2, Connection, "", noKeys, "connection", "2.4.0", "subcommand [argument ...]", "Describe and close connections, and set up this one.", nil),
		row("client|caching", 3, Connection, "noscript loading stale", noKeys, "connection", "6.0.0", "(YES|NO)", "Say whether the keys of the next command are tracked, with OPTIN or OPTOUT.", nil),
		row("client|capa", -3, Connection, "loading stale", noKeys, "connection", "7.4.0", "capability [capability ...]", "Tell what the client can do. REDIRECT: it follows the reply REDIRECT to the leader. FAREWELL: it accepts an error reply from a node that stops, even if it has sent no command, and is refused quickly while there is no leader. REDELIVER: it confirms the jobs that it pops with ONCE and a slot that begins with ack:, and the node answers REDELIVER. REDELIVER-SORTED: the same for its pops from sorted sets. INDEPENDENT: an error reply to one command does not make it send other commands again.", nil, Unrestricted),
		row("client|getname", 2, Connection, "loading stale", noKeys, "connection", "2.6.9", "", "Return the name of this connection.", nil),
		row("client|getredir", 2, Connection, "noscript loading stale", noKeys, "connection", "6.0.0", "", "Return the connection that gets the invalidations of this one: 0 for itself, -1 without tracking.", nil),
		row("client|id", 2, Connection, "loading stale", noKeys, "connection", "5.0.0", "", "Return the number of this connection, which no other node uses.", nil),
		row("client|info", 2, Connection, "loading stale", noKeys, "connection", "6.2.0", "", "Describe this connection.", nil),
		row("client|kill", -3, Connection, admin, noKeys, "connection", "2.4.0", "address | filter value [filter value ...]", "Close connections, by ID, ADDR, LADDR, USER, TYPE or MAXAGE; SKIPME NO includes this one.", nil,
			differs("Without ID, USER or --redis-mode single, it covers the connections of one node. With USER, it fails if a member does not answer.")),
		row("client|list", -2, Connection, admin, noKeys, "connection", "2.4.0", "[TYPE (NORMAL|MASTER|REPLICA|PUBSUB)] [ID id [id ...]]", "Describe all connections, or some.", nil, ownClients),
		row("client|no-evict", 3, Connection, admin, noKeys, "connection", "7.0.0", "(ON|OFF)", "When the clients' memory is full, close this connection after all others.", nil),
		row("client|no-touch", 3, Connection, "loading stale", noKeys, "connection", "7.2.0", "(ON|OFF)", "Accepted; reading does not change a key.", nil, differs("It has no effect.")),
		row("client|pause", -3, Connection, admin, noKeys, "connection", "3.0.0", "milliseconds [WRITE|ALL]", "Let the clients of this node wait before they read or write.", nil, differs("It pauses one node. Commands of the SDK are refused after 1.5 s, so that it tries another node.")),
		row("client|reply", 3, Connection, "loading stale", noKeys, "connection", "3.2.0", "(ON|OFF|SKIP)", "Switch the replies to this connection on or off. SKIP: no reply to the next command.", nil),
		row("client|setinfo", 4, Connection, "loading stale", noKeys, "connection", "7.2.0", "(LIB-NAME|LIB-VER) value", "Tell the name or version of the client library.", nil),
		row("client|setname", 3, Connection, "loading stale", noKeys, "connection", "2.6.9", "name", "Give this connection a name.", nil),
		row("client|tracking", -3, Connection, "noscript loading stale", noKeys, "connection", "6.0.0", "(ON|OFF) [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]", "Tell this client when keys that it has read change, or with BCAST, keys with a prefix.", nil, level(keyspace.LevelPubSub), differs("REDIRECT must name a connection to the same node. For BCAST, the user must be allowed to read all keys with each prefix.")),
		row("client|trackinginfo", 2, Connection, "noscript loading stale", noKeys, "connection", "6.2.0", "", "Describe the tracking of this connection.", nil),
		row("client|unblock", -3, Connection, admin, noKeys, "connection", "5.0.0", "client-id [TIMEOUT|ERROR]", "End the wait of a connection in BLPOP, XREAD or a similar command.", nil, differs("It returns 0 if the blocked command is attempting a pop at that moment.")),
		row("client|unpause", 2, Connection, admin, noKeys, "connection", "6.2.0", "", "End a pause.", nil))),
	explained(container(row("command", -1, Connection, "loading stale", noKeys, "server", "2.8.13", "[subcommand [argument ...]]", "Describe the commands.", nil, in("connection")),
		row("command|count", 2, Connection, "loading stale", noKeys, "server", "2.8.13", "", "Count the commands.", nil, in("connection")),
		row("command|docs", -2, Connection, "loading stale", noKeys, "server", "7.0.0", "[command-name [command-name ...]]", "Document all commands, or those named.", nil, in("connection"), differs("It takes at most 1,024 names.")),
		row("command|getkeys", -3, Connection, "loading stale", noKeys, "server", "2.8.13", "command [arg ...]", "Return the keys of a command.", nil, in("connection")),
		row("command|getkeysandflags", -3, Connection, "loading stale", noKeys, "server", "7.0.0", "command [arg ...]", "Return the keys of a command, and what it does with each.", nil, in("connection"), differs("It takes at most 65,536 keys.")),
		row("command|info", -2, Connection, "loading stale", noKeys, "server", "2.8.13", "[command-name [command-name ...]]", "Describe all commands, or those named.", nil, in("connection"), differs("It takes at most 1,024 names, and gives no tips or key specifications.")),
		row("command|list", -2, Connection, "loading stale", noKeys, "server", "7.0.0", "[FILTERBY (MODULE module-name|ACLCAT category|PATTERN pattern)]", "List the names of the commands.", nil, in("connection")))),
	row("readonly", 1, Connection, session, noKeys, "cluster", "3.0.0", "", "Accepted: every node answers reads, always with up-to-date data.", nil, in("connection"), differs("Reads stay linearizable; see RAFTCASK READMODE.")),
	row("readwrite", 1, Connection, session, noKeys, "cluster", "3.0.0", "", "Undo READONLY.", nil, in("connection")),
	row("asking", 1, Connection, "fast", noKeys, "cluster", "3.0.0", "", "Accepted: no node sends clients elsewhere with ASK.", nil, in("connection"), differs("It has no effect.")),
	row("monitor", 1, Connection, "admin noscript loading stale", noKeys, "server", "1.0.0", "", "Show what the clients of this node send, until RESET.", nil, NotInTransaction, ReadsEverything, differs("It shows the clients of one node, and the user must be allowed to read all keys.")),
	explained(container(row("slowlog", -2, Connection, "", noKeys, "server", "2.2.12", "subcommand [argument ...]", "Tell which commands took long.", nil),
		row("slowlog|get", -2, Connection, admin, noKeys, "server", "2.2.12", "[count]", "List the latest commands that took longer than slowlog-log-slower-than (in µs).", nil, differs("Only a user who may read all keys sees the arguments.")),
		row("slowlog|len", 2, Connection, admin, noKeys, "server", "2.2.12", "", "Count the commands in the list of slow commands.", nil),
		row("slowlog|reset", 2, Connection, admin, noKeys, "server", "2.2.12", "", "Empty the list of slow commands.", nil))),
	explained(container(row("module", -2, Connection, "", noKeys, "server", "4.0.0", "subcommand [argument ...]", "Tell that there are no modules.", nil, differs("No module can be loaded.")),
		row("module|list", 2, Connection, "admin noscript", noKeys, "server", "4.0.0", "", "Return an empty list.", nil))),
	explained(container(row("latency", -2, Connection, "", noKeys, "server", "2.8.13", "subcommand [argument ...]", "Tell how long commands take.", nil),
		row("latency|histogram", -2, Connection, admin, noKeys, "server", "7.0.0", "[command [command ...]]", "Count the calls of each command by how many µs they took; the time of a pipeline is divided equally among its commands.", nil),
		row("latency|history", 3, Connection, admin, noKeys, "server", "2.8.13", "event", "Return an empty list; see SLOWLOG GET.", nil, differs("There is no latency monitor.")),
		row("latency|latest", 2, Connection, admin, noKeys, "server", "2.8.13", "", "Return an empty list; see SLOWLOG GET.", nil, differs("There is no latency monitor.")),
		row("latency|reset", -2, Connection, admin, noKeys, "server", "2.8.13", "[event [event ...]]", "Return 0, because there is nothing to forget.", nil, differs("There is no latency monitor.")))),
}
