package keyspace

import (
	"encoding/json"
	"time"
)

// Backup is the value of the key LastBackup.
type Backup struct {
	// ClusterID is that of the cluster which was backed up. A restored or recovered cluster
	// inherits the record, but has another id.
	ClusterID string    `json:"cluster_id"`
	Node      string    `json:"node"` // the name of the node that served the backup
	Ended     time.Time `json:"ended"`
}

// Format returns the value of the key LastBackup.
func (b Backup) Format() []byte {
	value, _ := json.Marshal(b) // only a year above 9999 fails, and then no backup is known
	return value
}

// ParseBackup reads the value of the key LastBackup. It returns the zero value for anything but a
// backup of this cluster.
func ParseBackup(value []byte, clusterID string) Backup {
	var b Backup
	if err := json.Unmarshal(value, &b); err != nil || b.ClusterID != clusterID {
		return Backup{}
	}
	return b
}
