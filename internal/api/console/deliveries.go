package console

import (
	"net/http"
	"strconv"

	"github.com/raftcask/raftcask/internal/api/web"
)

// deliveries answers with the reports about the queues that the user may list.
func (c *Config) deliveries(v *web.Request) {
	queues := []map[string]any{}
	for _, q := range c.Queues() {
		selectable := q.DB == 0 || v.Client.May(web.Args("select", strconv.Itoa(q.DB)))
		if selectable && v.Client.May(web.Args("raftcask", "queues", string(q.Key), "1")) {
			queues = append(queues, map[string]any{
				"db": q.DB, "key": widen(q.Key), "unconfirmed": q.Unconfirmed, "returned": q.Returned, "info": infoOf(q.Key),
			})
		}
	}
	v.JSON(http.StatusOK, map[string]any{"queues": queues})
}
