// Package kubernetes runs Kubernetes's storage tests, and its real control plane, on raftcask.
// "make test-etcd" runs it. RAFTCASK_APISERVER names a program kube-apiserver; otherwise it is
// built.
package kubernetes

import (
	"context"
	"errors"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcdk8s "go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/apitesting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	k8s "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/util/feature"
	gates "k8s.io/component-base/featuregate/testing"
	"k8s.io/utils/clock"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const testTimeout = 5 * time.Minute

type test func(context.Context, *testing.T, *store)

// plain and transforming adapt the tests that need only a store.
func plain(run func(context.Context, *testing.T, storage.Interface)) test {
	return func(ctx context.Context, t *testing.T, s *store) { run(ctx, t, s.Interface) }
}

func transforming(run func(context.Context, *testing.T, k8s.InterfaceWithPrefixTransformer)) test {
	return func(ctx context.Context, t *testing.T, s *store) { run(ctx, t, s) }
}

// storageTests are all those of Kubernetes's package storage/testing that it runs on etcd.
var storageTests = map[string]test{
	"CreateWithTTL": plain(k8s.RunTestCreateWithTTL), "CreateWithKeyExist": plain(k8s.RunTestCreateWithKeyExist), "Get": plain(k8s.RunTestGet),
	"UnconditionalDelete": plain(k8s.RunTestUnconditionalDelete), "ConditionalDelete": plain(k8s.RunTestConditionalDelete),
	"DeleteWithSuggestion": plain(k8s.RunTestDeleteWithSuggestion), "DeleteWithConflict": plain(k8s.RunTestDeleteWithConflict),
	"DeleteWithSuggestionAndConflict":            plain(k8s.RunTestDeleteWithSuggestionAndConflict),
	"DeleteWithSuggestionOfDeletedObject":        plain(k8s.RunTestDeleteWithSuggestionOfDeletedObject),
	"ValidateDeletionWithSuggestion":             plain(k8s.RunTestValidateDeletionWithSuggestion),
	"ValidateDeletionWithOnlySuggestionValid":    plain(k8s.RunTestValidateDeletionWithOnlySuggestionValid),
	"PreconditionalDeleteWithSuggestion":         plain(k8s.RunTestPreconditionalDeleteWithSuggestion),
	"PreconditionalDeleteWithOnlySuggestionPass": plain(k8s.RunTestPreconditionalDeleteWithOnlySuggestionPass),
	"ListPaging": plain(k8s.RunTestListPaging), "GetListRecursivePrefix": plain(k8s.RunTestGetListRecursivePrefix),
	"KeySchema": plain(k8s.RunTestKeySchema), "NamespaceScopedList": plain(k8s.RunTestNamespaceScopedList),
	"GuaranteedUpdateWithTTL": plain(k8s.RunTestGuaranteedUpdateWithTTL), "GuaranteedUpdateWithConflict": plain(k8s.RunTestGuaranteedUpdateWithConflict),
	"GuaranteedUpdateWithSuggestionAndConflict": plain(k8s.RunTestGuaranteedUpdateWithSuggestionAndConflict),
	"Watch": plain(k8s.RunTestWatch), "ClusterScopedWatch": plain(k8s.RunTestClusterScopedWatch), "NamespaceScopedWatch": plain(k8s.RunTestNamespaceScopedWatch),
	"DeleteTriggerWatch": plain(k8s.RunTestDeleteTriggerWatch), "WatchFromNonZero": plain(k8s.RunTestWatchFromNonZero),
	"DelayedWatchDelivery": plain(k8s.RunTestDelayedWatchDelivery), "WatchContextCancel": plain(k8s.RunTestWatchContextCancel),
	"WatcherTimeout": plain(k8s.RunTestWatcherTimeout), "WatchInitializationSignal": plain(k8s.RunTestWatchInitializationSignal),
	"WatchDeleteEventObjectHaveLatestRV":     plain(k8s.RunTestWatchDeleteEventObjectHaveLatestRV),
	"SendInitialEventsBackwardCompatibility": plain(k8s.RunSendInitialEventsBackwardCompatibility),
	"WatchSemantics":                         plain(k8s.RunWatchSemantics), "WatchListMatchSingle": plain(k8s.RunWatchListMatchSingle),
	"WatchSemanticInitialEventsExtended": plain(k8s.RunWatchSemanticInitialEventsExtended),

	"GuaranteedUpdateChecksStoredData": transforming(k8s.RunTestGuaranteedUpdateChecksStoredData),
	"TransformationFailure":            transforming(k8s.RunTestTransformationFailure), "WatchError": transforming(k8s.RunTestWatchError),
	"ListResourceVersionMatch":          transforming(k8s.RunTestListResourceVersionMatch),
	"WatchErrorIsBlockingFurtherEvents": transforming(k8s.RunWatchErrorIsBlockingFurtherEvents),

	"Create":           func(ctx context.Context, t *testing.T, s *store) { k8s.RunTestCreate(ctx, t, s.Interface, s.hasKey) },
	"GuaranteedUpdate": func(ctx context.Context, t *testing.T, s *store) { k8s.RunTestGuaranteedUpdate(ctx, t, s, s.hasKey) },
	"GetListNonRecursive": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestGetListNonRecursive(ctx, t, s.write, s.Interface)
	},
	"List": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestList(ctx, t, s.Interface, s.compact, false, s.recorder)
	},
	"ConsistentList": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestConsistentList(ctx, t, s.Interface, s.write, false, true, false)
	},
	"CompactRevision": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestCompactRevision(ctx, t, s.Interface, s.write, s.compact)
	},
	"ListContinuation": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestListContinuation(ctx, t, s.Interface, nil)
	},
	"ListPaginationRareObject": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestListPaginationRareObject(ctx, t, s.Interface, nil)
	},
	"ListContinuationWithFilter": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestListContinuationWithFilter(ctx, t, s.Interface, nil)
	},
	"ListInconsistentContinuation": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestListInconsistentContinuation(ctx, t, s.Interface, s.compact)
	},
	"WatchFromZero": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestWatchFromZero(ctx, t, s.Interface, s.compact)
	},
	"ProgressNotify": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunOptionalTestProgressNotify(ctx, t, s.Interface, s.write)
	},
	"WatchDispatchBookmarkEvents": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestWatchDispatchBookmarkEvents(ctx, t, s.Interface, false)
	},
	"Stats": func(ctx context.Context, t *testing.T, s *store) {
		check(t, s.EnableResourceSizeEstimation(s.keys))
		k8s.RunTestStats(ctx, t, s.Interface, s.codec, s, true)
	},
	"GetListWithoutErrorAggregation": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestGetListWithoutErrorAggregation(ctx, t, s, corruption())
	},
	"DeleteWithSuggestionAndMissingExpectedTransformOrDecodeError": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError(ctx, t, s.Interface)
	},
	"DeleteWithConflictAndMissingExpectedTransformOrDecodeError": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError(ctx, t, s.Interface, s.unreadable.Store)
	},
	"DeleteExpectedTransformOrDecodeError": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestDeleteExpectedTransformOrDecodeError(ctx, t, s.Interface, s.unreadable.Store)
	},
	"GetListWithErrorAggregation": func(ctx context.Context, t *testing.T, s *store) {
		s.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(s.Interface, pods)
		k8s.RunTestGetListWithErrorAggregation(ctx, t, s, corruption())
	},
	"WatchWithUnsafeDelete": func(ctx context.Context, t *testing.T, s *store) {
		k8s.RunTestWatchWithUnsafeDelete(ctx, t, s, corruption())
	},
}

// corruption returns the error for a corrupt object, whose type is private to Kubernetes.
func corruption() error {
	broken := &store{}
	broken.unreadable.Store(true)
	_, _, err := etcd3.WithCorruptObjErrorHandlingTransformer(broken).TransformFromStorage(context.Background(), nil, nil)
	return err
}

// TestStorage runs one test after the other, because some switch features of Kubernetes on and off.
func TestStorage(t *testing.T) {
	for name, run := range storageTests {
		t.Run(name, func(t *testing.T) {
			if name == "GetListWithoutErrorAggregation" { // the store reads this feature when it is made
				gates.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, features.AllowUnsafeMalformedObjectDeletion, false)
			}
			run(context.Background(), t, newStore(t))
		})
	}
}

var pods = schema.GroupResource{Resource: "pods"}

// store is Kubernetes's store on an empty node.
type store struct {
	storage.Interface
	client      *clientv3.Client
	recorder    *k8s.KubernetesRecorder
	prefix      *k8s.PrefixTransformer
	codec       runtime.Codec
	transformer atomic.Pointer[value.Transformer]
	unreadable  atomic.Bool // all objects are
}

func newStore(t *testing.T) *store {
	addr := harness.FreeAddr(t)
	harness.StartCluster(t, 1, "--etcd-addr", addr, "--etcd-progress-interval", "1s", "--leader-wait", "1m")
	client, err := etcdk8s.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { _ = client.Close() })
	harness.Eventually(t, testTimeout, "the node serves", func() error { _, err := client.KV.Get(t.Context(), "key"); return err })
	s := &store{client: client.Client, prefix: k8s.NewPrefixTransformer([]byte("test!"), false)}
	s.transformer.Store(new(value.Transformer(s.prefix)))
	s.recorder = k8s.NewKubernetesRecorder(client.Kubernetes)
	client.KV, client.Kubernetes = k8s.NewKVRecorder(client.KV, s.recorder), s.recorder
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	check(t, errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)))
	codec, versioner := apitesting.TestCodec(serializer.NewCodecFactory(scheme), examplev1.SchemeGroupVersion), storage.APIObjectVersioner{}
	compactor := etcd3.NewCompactor(client.Client, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	leases := etcd3.NewDefaultLeaseManagerConfig()
	leases.ReuseDurationSeconds = 1
	inner, err := etcd3.New(client, compactor, codec, func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} },
		"", "/pods/", pods, s, leases, etcd3.NewDefaultDecoder(codec, versioner), versioner)
	check(t, err)
	t.Cleanup(inner.Close)
	s.Interface, s.codec = inner, codec
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *store) TransformFromStorage(ctx context.Context, data []byte, c value.Context) ([]byte, bool, error) {
	if s.unreadable.Load() {
		return nil, false, errors.New("bits flipped")
	}
	return (*s.transformer.Load()).TransformFromStorage(ctx, data, c)
}

func (s *store) TransformToStorage(ctx context.Context, data []byte, c value.Context) ([]byte, error) {
	return (*s.transformer.Load()).TransformToStorage(ctx, data, c)
}

func (s *store) UpdatePrefixTransformer(modify k8s.PrefixTransformerModifier) (undo func()) {
	before := s.transformer.Swap(new(modify(new(*s.prefix))))
	return func() { s.transformer.Store(before) }
}

func (s *store) UpdateTransformer(modify k8s.TransformerModifier) (undo func()) {
	before := s.transformer.Swap(new(modify(*s.transformer.Load())))
	return func() { s.transformer.Store(before) }
}

func (s *store) keys(ctx context.Context) (keys []string, err error) {
	got, err := s.client.Get(ctx, "/pods/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	for _, kv := range got.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys, nil
}

func (s *store) hasKey(ctx context.Context, t *testing.T, key string) {
	got, err := s.client.Get(ctx, key)
	if check(t, err); len(got.Kvs) != 1 {
		t.Fatalf("%s is not stored", key)
	}
}

func (s *store) write(ctx context.Context, t *testing.T) (revision int64) {
	put, err := s.client.Put(ctx, "unrelated", "")
	check(t, err)
	return put.Header.Revision
}

func (s *store) compact(ctx context.Context, t *testing.T, version string) {
	revision, err := strconv.ParseInt(version, 10, 64)
	check(t, err)
	_, _, _, err = etcd3.Compact(ctx, s.client, 0, revision)
	check(t, err)
	harness.Eventually(t, testTimeout, "the store knows of the compaction", func() error {
		if s.CompactRevision() != revision {
			return errors.New("not yet")
		}
		return nil
	})
}
