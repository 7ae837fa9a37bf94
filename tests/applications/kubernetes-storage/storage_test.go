// Runs the tests that Kubernetes exports for its storage layer: on etcd as the control, and then on the schedulers.
package storage_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/version"
	"k8s.io/apiserver/pkg/storage/etcd3/testserver"
	suite "k8s.io/apiserver/pkg/storage/testing"
)

// The tests that are not run, by name, with the reason. A test belongs here only if it needs etcd's internals, or a
// method that docs/reference/compatibility/etcd.md lists as not served. That page must name the test too.
var skipped = map[string]string{}

// A variant is one way to set up a test. The zero value has the default feature gates of an API server.
type variant struct {
	flags         []bool // the test's boolean arguments, in order
	paginated     bool   // lists do not try RangeStream first
	noAggregation bool   // a list ends at its first corrupt object
	unsafeDelete  bool   // the store is wrapped for the deletion of corrupt objects
	noRoot        bool   // keys get no random prefix, because the test expects them in error messages
	failingCodec  bool   // the test makes the codec fail instead of the transformer
	sizes         bool   // the store estimates the sizes of objects
	cached        bool   // the store is wrapped in the watch cache
}

// A test passes if all its variants pass.
type test struct {
	function any
	variants []variant
}

func with(function any, variants ...variant) test { return test{function, variants} }
func plain(function any) test                     { return with(function, variant{}) }

func bothListModes(function any, flags ...bool) test {
	return with(function, variant{flags: flags}, variant{flags: flags, paginated: true})
}

func (test test) name() string {
	return path.Ext(runtime.FuncForPC(reflect.ValueOf(test.function).Pointer()).Name())[1:]
}

var tests = []test{
	plain(suite.RunOptionalTestProgressNotify),
	plain(suite.RunSendInitialEventsBackwardCompatibility),
	plain(suite.RunTestClusterScopedWatch),
	plain(suite.RunTestConditionalDelete),
	bothListModes(suite.RunTestConsistentList, false, true, false),
	plain(suite.RunTestCreate),
	plain(suite.RunTestCreateWithKeyExist),
	plain(suite.RunTestCreateWithTTL),
	plain(suite.RunTestDelayedWatchDelivery),
	with(suite.RunTestDeleteExpectedTransformOrDecodeError, variant{}, variant{failingCodec: true}),
	plain(suite.RunTestDeleteTriggerWatch),
	plain(suite.RunTestDeleteWithConflict),
	with(suite.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError, variant{failingCodec: true}),
	plain(suite.RunTestDeleteWithSuggestion),
	plain(suite.RunTestDeleteWithSuggestionAndConflict),
	plain(suite.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError),
	plain(suite.RunTestDeleteWithSuggestionOfDeletedObject),
	plain(suite.RunTestGet),
	plain(suite.RunTestGetListNonRecursive),
	plain(suite.RunTestGetListRecursivePrefix),
	with(suite.RunTestGetListWithErrorAggregation, variant{unsafeDelete: true, noRoot: true}),
	with(suite.RunTestGetListWithoutErrorAggregation, variant{noAggregation: true, noRoot: true}),
	plain(suite.RunTestGuaranteedUpdate),
	plain(suite.RunTestGuaranteedUpdateChecksStoredData),
	plain(suite.RunTestGuaranteedUpdateWithConflict),
	plain(suite.RunTestGuaranteedUpdateWithSuggestionAndConflict),
	plain(suite.RunTestGuaranteedUpdateWithTTL),
	plain(suite.RunTestKeySchema),
	plain(suite.RunTestListContinuation),
	plain(suite.RunTestListContinuationWithFilter),
	plain(suite.RunTestListPaginationRareObject),
	plain(suite.RunTestListPaging),
	plain(suite.RunTestListResourceVersionMatch),
	plain(suite.RunTestNamespaceScopedList),
	plain(suite.RunTestNamespaceScopedWatch),
	with(suite.RunTestOptionalWatchBookmarksWithCorrectResourceVersion, variant{cached: true}),
	plain(suite.RunTestPreconditionalDeleteWithOnlySuggestionPass),
	plain(suite.RunTestPreconditionalDeleteWithSuggestion),
	with(suite.RunTestStats, variant{flags: []bool{false}}, variant{flags: []bool{true}, sizes: true}),
	plain(suite.RunTestTransformationFailure),
	plain(suite.RunTestUnconditionalDelete),
	plain(suite.RunTestValidateDeletionWithOnlySuggestionValid),
	plain(suite.RunTestValidateDeletionWithSuggestion),
	plain(suite.RunTestWatch),
	plain(suite.RunTestWatchContextCancel),
	plain(suite.RunTestWatchDeleteEventObjectHaveLatestRV),
	with(suite.RunTestWatchDispatchBookmarkEvents,
		variant{flags: []bool{false}}, variant{flags: []bool{true}, cached: true}),
	plain(suite.RunTestWatchError),
	plain(suite.RunTestWatchFromNonZero),
	plain(suite.RunTestWatchInitializationSignal),
	plain(suite.RunTestWatchWithUnsafeDelete),
	plain(suite.RunTestWatcherTimeout),
	plain(suite.RunWatchErrorIsBlockingFurtherEvents),
	bothListModes(suite.RunWatchListMatchSingle),
	bothListModes(suite.RunWatchSemanticInitialEventsExtended),
	bothListModes(suite.RunWatchSemantics),

	// These compact, so they come last: RunWatchSemantics watches from the first revision.
	plain(suite.RunTestCompactRevision),
	bothListModes(suite.RunTestList, false),
	plain(suite.RunTestListInconsistentContinuation),
	plain(suite.RunTestWatchFromZero),
}

// exportedTests reads the names of the suite's tests from its source. Benchmarks are not tests.
func exportedTests(t *testing.T) (names []string) {
	const format = `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	list := exec.Command("go", "list", "-f", format, reflect.TypeFor[suite.Compaction]().PkgPath())
	list.Stderr = os.Stderr
	files, err := list.Output()
	require.NoError(t, err)
	for file := range strings.SplitSeq(strings.TrimSpace(string(files)), "\n") {
		source, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, declaration := range source.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok && function.Recv == nil {
				name := function.Name.Name
				if strings.HasPrefix(name, "Run") && !strings.HasPrefix(name, "RunBenchmark") {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

func TestEveryExportedTestIsListed(t *testing.T) {
	listed := slices.Collect(maps.Keys(skipped))
	for _, test := range tests {
		listed = append(listed, test.name())
	}
	require.ElementsMatch(t, exportedTests(t), listed, "list each exported test (A) once, in tests or in skipped (B)")
	for name, reason := range skipped {
		require.NotEmpty(t, reason, "%s is skipped without a reason", name)
		fmt.Printf("%s is skipped: %s\n", name, reason)
	}
}

// runAll runs the tests one after another, because they share the feature gates and the server's revision.
func runAll(t *testing.T, server string, endpoints []string) {
	passed, failed := 0, []string{}
	for _, test := range tests {
		t.Run(test.name(), func(t *testing.T) {
			for number, variant := range test.variants {
				t.Run(fmt.Sprint(number), func(t *testing.T) {
					t.Cleanup(func() { require.False(t, t.Skipped(), "the test has skipped itself") })
					t.Logf("variant %+v", variant)
					call(t, test.function, arguments(t, endpoints, variant))
				})
			}
			if t.Failed() {
				failed = append(failed, test.name())
			} else {
				passed++
			}
		})
	}
	fmt.Printf("%s: %d of %d tests pass, %d skipped, failed: %v\n",
		server, passed, len(tests)+len(skipped), len(skipped), failed)
}

// call gives each parameter of a function the first unused argument that has its type.
func call(t *testing.T, function any, arguments []any) {
	var values []reflect.Value
	for parameter := range reflect.TypeOf(function).Ins() {
		index := slices.IndexFunc(arguments, func(it any) bool { return reflect.TypeOf(it).AssignableTo(parameter) })
		require.NotEqual(t, -1, index, "no argument has the type %v", parameter)
		values = append(values, reflect.ValueOf(arguments[index]))
		arguments = slices.Delete(arguments, index, index+1)
	}
	reflect.ValueOf(function).Call(values)
}

func TestEtcd(t *testing.T) {
	config := testserver.NewTestConfig(t)
	// RunOptionalTestProgressNotify waits 30 s for a periodic notification. The default interval is 10 minutes.
	config.WatchProgressNotifyInterval = time.Second
	runAll(t, "etcd "+version.Version, testserver.RunEtcd(t, config).Endpoints())
}

func TestSchedulers(t *testing.T) {
	addresses := os.Getenv("SCHEDULERS_AT")
	require.NotEmpty(t, addresses, "SCHEDULERS_AT is not set; run scripts/test-applications.sh kubernetes-storage")
	runAll(t, "schedulers", strings.Split(addresses, ","))
}
