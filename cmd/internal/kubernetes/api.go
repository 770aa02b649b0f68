package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// The kinds of objects, as paths that lack the namespace.
const (
	statefulSets = "/apis/apps/v1/namespaces/%s/statefulsets/"
	claims       = "/api/v1/namespaces/%s/persistentvolumeclaims/"
	pods         = "/api/v1/namespaces/%s/pods/"
)

const (
	accountDir     = "/var/run/secrets/kubernetes.io/serviceaccount/"
	maxAnswerBytes = 4 << 20 // Kubernetes stores no larger object
	// requestTimeout covers the attempts of one request. A role or a pod's network may be only a
	// moment old.
	requestTimeout = 15 * time.Second
)

var errNotFound = errors.New("not found")

// api is Kubernetes' API server, for the objects of one namespace.
type api struct {
	client                *http.Client
	url, token, namespace string
}

// inPod returns the API server as this pod's service account reaches it.
func inPod() (*api, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" {
		return nil, errors.New("this is no pod of Kubernetes: KUBERNETES_SERVICE_HOST is not set")
	}
	token, tokenErr := os.ReadFile(accountDir + "token")
	namespace, namespaceErr := os.ReadFile(accountDir + "namespace")
	secure, err := client.LoadTLS(accountDir+"ca.crt", "", "")
	if err = errors.Join(tokenErr, namespaceErr, err); err != nil {
		return nil, fmt.Errorf("read the pod's service account: %w", err)
	}
	return &api{
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}},
		url:    "https://" + net.JoinHostPort(host, port), token: strings.TrimSpace(string(token)), namespace: string(namespace),
	}, nil
}

// do sends a request about one object until it succeeds, and decodes the answer unless into is nil.
func (a *api) do(ctx context.Context, method, kind, name string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	path := fmt.Sprintf(kind, a.namespace) + name
	var reason error
	for {
		err := a.try(ctx, method, path, into)
		if err == nil {
			return nil
		}
		if reason == nil || ctx.Err() == nil { // the server's refusal says more than the time-out
			reason = err
		}
		if errors.Is(err, errNotFound) || !wait.For(ctx, pause) {
			return fmt.Errorf("%s %s at Kubernetes: %w", method, path, reason)
		}
	}
}

func (a *api) try(ctx context.Context, method, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, method, a.url+path, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	answer, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }() // it was only read
	body := json.NewDecoder(io.LimitReader(answer.Body, maxAnswerBytes))
	switch {
	case answer.StatusCode == http.StatusNotFound:
		return errNotFound
	case answer.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		_ = body.Decode(&status) // the code alone is an answer too
		return fmt.Errorf("%s: %s", answer.Status, status.Message)
	case into == nil:
		return nil
	}
	return body.Decode(into)
}

type statefulSet struct {
	Spec struct {
		Replicas  int
		Retention struct{ WhenDeleted string } `json:"persistentVolumeClaimRetentionPolicy"`
	}
}

func (a *api) statefulSet(ctx context.Context, name string) (set statefulSet, err error) {
	err = a.do(ctx, http.MethodGet, statefulSets, name, &set)
	return set, err
}

// isReady reports whether a pod is known to be ready.
func (a *api) isReady(ctx context.Context, name string) bool {
	type condition struct{ Type, Status string }
	var pod struct {
		Status struct{ Conditions []condition }
	}
	err := a.do(ctx, http.MethodGet, pods, name, &pod)
	return err == nil && ctx.Err() == nil && slices.Contains(pod.Status.Conditions, condition{"Ready", "True"})
}

// claimOf returns the name that the chart's StatefulSet gives to the claim of a pod.
func claimOf(pod string) string { return "data-" + pod }
