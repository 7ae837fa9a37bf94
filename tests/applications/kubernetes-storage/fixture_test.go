package storage_test

import (
	"context"
	"crypto/rand"
	"errors"
	"math/bits"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"k8s.io/apimachinery/pkg/api/apitesting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/cacher"
	"k8s.io/apiserver/pkg/storage/etcd3"
	"k8s.io/apiserver/pkg/storage/feature"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	gates "k8s.io/apiserver/pkg/util/feature"
	gatetesting "k8s.io/component-base/featuregate/testing"
	"k8s.io/utils/clock"
)

const (
	keyPrefix   = "/pods/"
	valuePrefix = "test!"
	compactKey  = "compact_rev_key" // where API servers announce their compactions
	testTimeout = 2 * time.Minute
)

var pods = schema.GroupResource{Resource: "pods"}

func newPod() runtime.Object     { return &example.Pod{} }
func newPodList() runtime.Object { return &example.PodList{} }

func podKey(pod runtime.Object) (string, error) { return storage.NamespaceKeyFunc(keyPrefix, pod) }

// A transformer delegates to another, which a test can replace while the store runs.
type transformer struct {
	current atomic.Pointer[value.Transformer]
}

func (tr *transformer) TransformFromStorage(ctx context.Context, data []byte, key value.Context) ([]byte, bool, error) {
	return (*tr.current.Load()).TransformFromStorage(ctx, data, key)
}

func (tr *transformer) TransformToStorage(ctx context.Context, data []byte, key value.Context) ([]byte, error) {
	return (*tr.current.Load()).TransformToStorage(ctx, data, key)
}

func (tr *transformer) UpdateTransformer(modify suite.TransformerModifier) (restore func()) {
	previous := tr.current.Swap(new(modify(*tr.current.Load())))
	return func() { tr.current.Store(previous) }
}

func (tr *transformer) UpdatePrefixTransformer(modify suite.PrefixTransformerModifier) (restore func()) {
	return tr.UpdateTransformer(func(current value.Transformer) value.Transformer {
		return modify(new(*current.(*suite.PrefixTransformer)))
	})
}

// A codec fails to decode while a test asks for that.
type codec struct {
	runtime.Codec
	failing atomic.Bool
}

func (c *codec) Decode(
	data []byte, kind *schema.GroupVersionKind, into runtime.Object,
) (runtime.Object, *schema.GroupVersionKind, error) {
	if c.failing.Load() {
		return nil, nil, errors.New("injected failure")
	}
	return c.Codec.Decode(data, kind, into)
}

func newCodec(t *testing.T) *codec {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	require.NoError(t, errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)))
	return &codec{Codec: apitesting.TestCodec(serializer.NewCodecFactory(scheme), examplev1.SchemeGroupVersion)}
}

// A fixture is an API server's store, and the callbacks with which a test checks or changes the server.
type fixture struct {
	storage.Interface
	*transformer
	root     string // a prefix that separates this store's keys and events from those of other tests
	codec    *codec
	prefixer *suite.PrefixTransformer
	requests *suite.KVRecorder
	direct   *clientv3.Client // its requests do not count as the store's
}

func connect(t *testing.T, endpoints []string) *kubernetes.Client {
	logger := zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel))
	client, err := kubernetes.New(clientv3.Config{Endpoints: endpoints, Logger: logger})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// arguments returns a new store, and everything else that a test may take.
func arguments(t *testing.T, endpoints []string, variant variant) []any {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	gatetesting.SetFeatureGatesDuringTest(t, gates.DefaultFeatureGate, gatetesting.FeatureOverrides{
		features.EtcdRangeStream:                    !variant.paginated,
		features.AllowUnsafeMalformedObjectDeletion: !variant.noAggregation,
	})
	// It would remember that a server has rejected RangeStream.
	feature.DefaultFeatureSupportChecker = feature.NewDefaultFeatureSupportChecker()

	client := connect(t, endpoints)
	lists := suite.NewKubernetesRecorder(client.Kubernetes)
	f := &fixture{
		transformer: &transformer{},
		codec:       newCodec(t),
		prefixer:    suite.NewPrefixTransformer([]byte(valuePrefix), false),
		requests:    suite.NewKVRecorder(client.KV, lists),
		direct:      connect(t, endpoints).Client,
	}
	if !variant.noRoot {
		f.root = "/" + rand.Text()
	}
	f.current.Store(new(value.Transformer(f.prefixer)))
	client.KV, client.Kubernetes = f.requests, lists
	f.openStore(ctx, t, client, variant)

	// This transformer rejects every stored value, which also yields the store's private error for a corrupt object.
	rejecting := suite.NewPrefixTransformer([]byte("other!"), false)
	_, _, corrupt := etcd3.WithCorruptObjErrorHandlingTransformer(rejecting).
		TransformFromStorage(ctx, nil, value.DefaultContext{})
	require.Error(t, corrupt)
	setFailing := func(failing bool) {
		f.current.Store(new(value.Transformer(f.prefixer)))
		if failing {
			f.current.Store(new(value.Transformer(rejecting)))
		}
	}
	if variant.failingCodec {
		setFailing = f.codec.failing.Store
	}

	all := []any{ctx, t, f, f.codec, f.prefixer, lists, corrupt, setFailing,
		suite.KeyValidation(f.checkStored), f.checkCalls, suite.Compaction(f.compact), f.increaseRevision}
	for _, flag := range variant.flags {
		all = append(all, flag)
	}
	return all
}

func (f *fixture) openStore(ctx context.Context, t *testing.T, client *kubernetes.Client, variant variant) {
	compactor := etcd3.NewCompactor(f.direct, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	leases, versioner := etcd3.NewDefaultLeaseManagerConfig(), storage.APIObjectVersioner{}
	leases.ReuseDurationSeconds = 1 // the tests wait for expirations
	store, err := etcd3.New(client, compactor, f.codec, newPod, newPodList, f.root, keyPrefix, pods, f.transformer,
		leases, etcd3.NewDefaultDecoder(f.codec, versioner), versioner)
	require.NoError(t, err)
	t.Cleanup(store.Close)
	f.Interface = store

	switch {
	case variant.sizes:
		require.NoError(t, store.EnableResourceSizeEstimation(f.keys))
	case variant.unsafeDelete:
		f.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(store, pods)
	case variant.cached:
		cache, err := cacher.NewCacherFromConfig(cacher.Config{
			Storage: store, Versioner: versioner, Codec: f.codec, NewFunc: newPod, NewListFunc: newPodList,
			GroupResource: pods, ResourcePrefix: keyPrefix, EventsHistoryWindow: cacher.DefaultEventFreshDuration,
			KeyFunc: podKey, GetAttrsFunc: storage.DefaultNamespaceScopedAttr,
		})
		require.NoError(t, err)
		t.Cleanup(cache.Stop)
		require.NoError(t, cache.Wait(ctx))
		delegator := cacher.NewCacheDelegator(cache, store)
		t.Cleanup(delegator.Stop)
		f.Interface = delegator
	}
}

func (f *fixture) keys(ctx context.Context) (keys []string, err error) {
	response, err := f.direct.Get(ctx, f.root+keyPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	for _, entry := range response.Kvs {
		keys = append(keys, string(entry.Key))
	}
	return keys, nil
}

// checkStored checks that the server has a pod under the key, without the fields that are set when it is read.
func (f *fixture) checkStored(ctx context.Context, t *testing.T, key string) {
	response, err := f.direct.Get(ctx, f.root+key)
	require.NoError(t, err)
	require.Len(t, response.Kvs, 1)
	var pod example.Pod
	require.NoError(t, runtime.DecodeInto(f.codec, response.Kvs[0].Value[len(valuePrefix):], &pod))
	require.Empty(t, pod.ResourceVersion+pod.SelfLink)
}

// checkCalls checks how many objects a list has read, and in how many requests.
func (f *fixture) checkCalls(t *testing.T, pageSize, objects uint64) {
	require.Equal(t, objects, f.prefixer.GetReadsAndReset(), "objects read")
	requests, streams := f.requests.GetReadsAndReset(), f.requests.GetStreamReadsAndReset()
	// A RangeStream that the server rejects reads nothing: the store repeats it as a Range.
	if feature.DefaultFeatureSupportChecker.Supports(storage.RangeStream) {
		requests += streams
	}
	expected := 1
	if pageSize > 0 {
		// Each page is twice as large as the previous one, so n requests read pageSize * (2^n - 1) objects.
		expected = bits.Len64((objects + pageSize - 1) / pageSize)
	}
	require.EqualValues(t, expected, requests, "list requests")
}

// compact compacts as another API server would, and waits until the store's watch has reported that.
func (f *fixture) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	require.NoError(t, err)
	announced, err := f.direct.Get(ctx, compactKey)
	require.NoError(t, err)
	var version int64
	if len(announced.Kvs) > 0 {
		version = announced.Kvs[0].Version
	}
	_, _, _, err = etcd3.Compact(ctx, f.direct, version, revision)
	require.NoError(t, err)
	observed := func(context.Context) (bool, error) { return f.CompactRevision() == revision, nil }
	require.NoError(t, wait.PollUntilContextCancel(ctx, 10*time.Millisecond, true, observed))
}

func (f *fixture) increaseRevision(ctx context.Context, t *testing.T) int64 {
	response, err := f.direct.Put(ctx, "unrelated", "")
	require.NoError(t, err)
	return response.Header.Revision
}
