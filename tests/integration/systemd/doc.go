// Package systemd tests the packages and the units under a real systemd, with the commands of the
// manual. Run it with make test-systemd.
//
// A machine is a container that boots this host's own systemd. It sees the host's /usr below a
// layer of its own, so dpkg works and changes nothing outside. The machines of one test share a
// network that has only a loopback interface, with the addresses 10.0.0.x.
package systemd
