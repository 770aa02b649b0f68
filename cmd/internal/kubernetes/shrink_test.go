package kubernetes

import (
	"errors"
	"io"
	"io/fs"
	"testing"
)

func TestSyncBeforeTheSecretExistsFailsOnlyIfPodsWouldGo(t *testing.T) {
	for set, want := range map[string]error{"": nil, `{"spec": {"replicas": 3}}`: nil, `{"spec": {"replicas": 5}}`: fs.ErrNotExist} {
		w := &world{objects: map[string]string{"statefulsets/db": set}}
		err := (&shrinker{api: w.api(), out: io.Discard, name: "db", replicas: 3}).runWithoutLogin(t.Context(), fs.ErrNotExist)
		if !errors.Is(err, want) || len(w.changes) > 0 {
			t.Errorf("with the StatefulSet %q: %v, after %q", set, err, w.changes)
		}
	}
}
