package console

import (
	"net/http"
	"strconv"

	"github.com/raftcask/raftcask/internal/sys/vitals"
	"github.com/raftcask/raftcask/internal/web"
)

// Redelivery is what all nodes report about job queues.
type Redelivery struct {
	Queues          []vitals.Queue
	On              bool   // a node has --redeliver
	NotYet          bool   // the feature level is too low for it
	Advice, Setting string // how to protect the unprotected queues
}

// deliveries answers with the reports about the queues that the user may list.
func (c *Config) deliveries(v *web.Request) {
	r := c.Redelivery()
	queues := []map[string]any{}
	for _, q := range r.Queues {
		selectable := q.DB == 0 || v.Client.May(web.Args("select", strconv.Itoa(q.DB)))
		if selectable && v.Client.May(web.Args("raftcask", "queues", string(q.Key), "1")) {
			queues = append(queues, map[string]any{
				"db": q.DB, "key": widen(q.Key), "unprotected": q.Unprotected, "unconfirmed": q.Unconfirmed, "returned": q.Returned,
				"info": infoOf(q.Key),
			})
		}
	}
	advice, setting := `An administrator gets the setting from "raftcask doctor".`, ""
	if v.Client.May(web.Args("raftcask", "overview")) { // the setting names the queues of other users too
		advice, setting = r.Advice, r.Setting
	}
	v.JSON(http.StatusOK, map[string]any{"queues": queues, "on": r.On, "not_yet": r.NotYet, "advice": advice, "setting": setting})
}
