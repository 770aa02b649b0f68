package kubernetes

import (
	"context"
	"net/http"
	"time"
)

// together is how much older than its pod a claim may be that was made for this pod. A StatefulSet
// makes the claim first, and the pod with its next request.
const together = 5 * time.Second

// IsNewClaim reports whether this process is the first that uses the claim of the given pod. An
// empty volume cannot be a late one then. Any other claim may have had data.
func IsNewClaim(ctx context.Context, pod string) (bool, error) {
	api, err := inPod()
	if err != nil {
		return false, err
	}
	return isNewClaim(ctx, api, pod, time.Now())
}

type metadata struct{ CreationTimestamp time.Time }

type containerState struct {
	Running    *struct{ StartedAt time.Time }
	Terminated *struct{}
}

func isNewClaim(ctx context.Context, api *api, name string, now time.Time) (bool, error) {
	var claim struct{ Metadata metadata }
	if err := api.do(ctx, http.MethodGet, claims, claimOf(name), &claim); err != nil {
		return false, err
	}
	var pod struct {
		Metadata metadata
		Status   struct {
			ContainerStatuses []struct {
				Name             string
				State, LastState containerState
			}
		}
	}
	if err := api.do(ctx, http.MethodGet, pods, name, &pod); err != nil {
		return false, err
	}
	for _, c := range pod.Status.ContainerStatuses {
		// After a machine's restart, the status may still describe the container from before.
		ranBefore := c.State.Running != nil && now.Sub(c.State.Running.StartedAt) > requestTimeout
		if c.Name == "raftcask" && (ranBefore || c.State.Terminated != nil || c.LastState.Terminated != nil) {
			return false, nil
		}
	}
	return pod.Metadata.CreationTimestamp.Sub(claim.Metadata.CreationTimestamp) <= together, nil
}
