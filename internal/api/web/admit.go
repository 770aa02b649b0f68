package web

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// denial says why a request does not reach its route.
type denial struct {
	status int
	text   string
}

var (
	errCertificate = &denial{http.StatusForbidden, "Permission denied: this node demands a client certificate (--tls-client-ca)"}
	errAddress     = &denial{http.StatusForbidden, "Permission denied: the node serves data only at the address of its Redis port (--resp-addr)"}
	errOtherSite   = &denial{http.StatusForbidden, "Permission denied: the request comes from a page of another site"}
	errRemote      = &denial{http.StatusForbidden, "Permission denied: clients on other machines, and those behind a proxy, need a user with a password; " +
		"see --http-api"}
	errHost = &denial{http.StatusForbidden, "Permission denied: without a password, call the node by its IP address, as localhost, " +
		"or by the name in --http-advertise"}
	errUnknownPage = &denial{http.StatusForbidden, "Permission denied: the browser does not say which page has caused this request; " +
		"use the console or localhost, or log in with a password"}
	errScheme  = &denial{http.StatusUnauthorized, "Permission denied: the header Authorization must be valid Basic or Bearer"}
	errCrowded = &denial{http.StatusTooManyRequests, "not applied: this node has too many HTTP clients (--max-clients, or its limit of open files)"}
)

// login is all that a dispatch.Client was made from, apart from its connection.
type login struct {
	user, password   string
	given            bool // the request has credentials
	local, certified bool
}

// reachesRedisPort reports whether a client of another machine, whose request has arrived at own,
// could connect to the Redis port too.
func (c *Config) reachesRedisPort(r *http.Request, own *net.TCPAddr) bool {
	if len(c.RedisIPs) == 0 || slices.ContainsFunc(c.RedisIPs, net.IP.IsUnspecified) {
		return true
	}
	if own == nil {
		return false
	}
	throughLocalProxy := own.IP.IsLoopback() && proxied(r)
	return !throughLocalProxy && slices.ContainsFunc(c.RedisIPs, own.IP.Equal)
}

// admit makes the checks of the package comment, and sets v.Client.
func (v *Request) admit() *denial {
	r, c, cfg := v.R, v.conn, &v.conn.router.cfg
	own, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	who, ok := credentials(r)
	who.local = cfg.Local(r.RemoteAddr, fmt.Sprint(own)) && !proxied(r)
	who.certified = r.TLS != nil && len(r.TLS.VerifiedChains) > 0
	switch {
	case cfg.NeedCertificate && !who.certified:
		return errCertificate
	case !who.local && !cfg.reachesRedisPort(r, own):
		return errAddress
	case fromOtherSite(r):
		return errOtherSite
	case !ok:
		return errScheme
	}
	if c.client == nil || c.login != who || c.client.Context().Err() != nil || c.client.Broken() {
		c.logOutLocked()
		from, _ := net.ResolveTCPAddr("tcp", r.RemoteAddr) // net/http has written the address
		c.login, c.changed = who, true
		c.client = cfg.Dispatcher.NewClient(c.ctx, dispatch.Origin{
			Addr: from, Port: "HTTP", Local: who.local, Certified: who.certified,
			Closing: c.waits.Done(), Disconnect: c.disconnect, Changed: func() { c.changed = true },
		})
		c.client.Socket = c.socket
		c.client.NoteCertificate(who.certified)
	}
	v.Client = c.client
	v.Client.FailFast = !strings.HasPrefix(r.URL.Path, "/v1/") // the console must show the trouble, not wait
	v.Client.OutageWait = 0
	if !v.Client.FailFast && !strings.HasPrefix(r.URL.Path, "/v1/changes") { // Consul's own routes
		v.Client.OutageWait = v.Client.LeaderWait()
	}
	refused := v.logIn()
	if refused == nil && !c.countLocked() {
		// An administrator still gets the console, on a connection that the port may replace.
		v.W.Header().Set("Connection", "close")
		if !strings.HasPrefix(r.URL.Path, "/ui/") || !c.client.Administers() {
			refused = errCrowded
		}
	}
	if refused != nil {
		c.logOutLocked()
	}
	return refused
}

// logIn checks the password if this connection has not done so since the users last changed.
func (v *Request) logIn() *denial {
	c, who := v.conn, v.conn.login
	if c.client.Look(); c.changed && who.given {
		if refused := c.client.Login("AUTH", who.user, who.password); refused != nil {
			c.changed = true
			if refused.Outcome() != command.OutcomeDenied {
				return &denial{Status(refused), refused.Text()}
			}
			return &denial{http.StatusUnauthorized, "Permission denied: " + refused.Text()}
		}
	}
	c.changed = false
	_, unauthenticated := c.client.Unauthenticated()
	_, open := c.client.HasUser(c.client.User())
	switch {
	case unauthenticated && !open:
		return &denial{http.StatusUnauthorized, "Permission denied: log in, with the token user:password or with Basic authentication"}
	case unauthenticated, open && !who.local && !who.certified && !c.router.cfg.Open:
		return errRemote
	case open && c.router.mayBeRebound(v.R):
		return errHost
	case open && fromUnknownPage(v.R):
		return errUnknownPage
	}
	return nil
}

// turnAway sends a denial.
func (v *Request) turnAway(r *denial) {
	status := r.status
	switch {
	case status == http.StatusServiceUnavailable && strings.HasPrefix(v.R.URL.Path, "/v1/"):
		status = http.StatusInternalServerError // the only status after which Consul's clients try again
	case status != http.StatusUnauthorized:
	case strings.HasPrefix(v.R.URL.Path, "/v1/"): // the clients of Consul's API know only 403
		status = http.StatusForbidden
	default: // Basic would make a browser show a dialog, and remember the password
		v.W.Header().Set("WWW-Authenticate", `Bearer realm="raftcask"`)
	}
	v.W.Header().Set("Content-Type", "text/plain; charset=utf-8")
	v.W.Header().Set("Content-Length", strconv.Itoa(len(r.text)+1))
	v.W.WriteHeader(status)
	_, _ = fmt.Fprintln(v.W, r.text) // if the client has gone, nobody needs the answer
}

// credentials returns the user and the password of a request, and false if they are malformed. A
// token is "user:password", or only the password of the user "default".
func credentials(r *http.Request) (who login, ok bool) {
	token := r.Header.Get("X-Consul-Token")
	if strings.Contains(r.URL.RawQuery, "token=") { // python-consul can send it only there
		token = cmp.Or(r.URL.Query().Get("token"), token)
	}
	if header := r.Header.Get("Authorization"); token == "" && header != "" {
		scheme, rest, _ := strings.Cut(header, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			user, password, ok := r.BasicAuth()
			return login{user: cmp.Or(user, acl.Default), password: password, given: true}, ok
		}
		token = strings.TrimLeft(rest, " ")
	}
	user, password, found := strings.Cut(token, ":")
	if !found {
		user, password = "", token
	}
	return login{user: cmp.Or(user, acl.Default), password: password, given: token != ""}, true
}

// proxied reports whether a proxy says that it has passed the request on. A proxy on this machine
// that was set up for the metrics must not make its clients local.
func proxied(r *http.Request) bool {
	h := r.Header
	return h["Forwarded"] != nil || h["X-Forwarded-For"] != nil || h["X-Real-Ip"] != nil || h["Via"] != nil
}

// fromOtherSite reports whether a browser says that a page with another origin has caused the
// request. Browsers send Sec-Fetch-Site only with TLS or to localhost, and Origin with every
// request that can write. For a GET that has none of the three headers, see fromUnknownPage.
func fromOtherSite(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin" && site != "none"
	}
	page := cmp.Or(r.Header.Get("Origin"), r.Header.Get("Referer"))
	if page == "" {
		return false
	}
	u, err := url.Parse(page)
	return err != nil || u.Host == "" || !strings.EqualFold(u.Host, r.Host)
}

// fromUnknownPage reports whether a browser has sent the request without saying for which page. Any
// page can cause such a GET. It cannot read the answer, but it sees whether a blocking query waits,
// and so learns the names of keys. A page cannot change User-Agent in a request to another site.
// PowerShell calls itself Mozilla too.
func fromUnknownPage(r *http.Request) bool {
	agent, h := r.UserAgent(), r.Header
	return strings.HasPrefix(agent, "Mozilla/") && !strings.Contains(agent, "PowerShell/") &&
		cmp.Or(h.Get("Sec-Fetch-Site"), h.Get("Origin"), h.Get("Referer")) == ""
}

// mayBeRebound reports whether the request may come from a page whose site has pointed its own name
// at this node. With TLS, the certificate would not match that name.
func (rt *Router) mayBeRebound(r *http.Request) bool {
	host := (&url.URL{Host: r.Host}).Hostname()
	if r.TLS != nil || net.ParseIP(host) != nil || strings.EqualFold(host, "localhost") {
		return false
	}
	return rt.cfg.Names == nil || !slices.ContainsFunc(rt.cfg.Names(), func(name string) bool { return strings.EqualFold(name, host) })
}
