// The PD client that client-go's master branch requires, with its default options, against a running cluster.
//
// It is a module of its own, because the client-go versions in ../go do not compile with this client's kvproto.
// The environment, the arguments and the output are as in ../go/main.go.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/log"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
)

// A check gets a name that no other check uses, for its keys and keyspaces.
var checks = []struct {
	name string
	run  func(ctx context.Context, c pd.Client, unique string) error
}{
	{"connect without a failed call", connectsAtOnce},
	{"region lookups, also at followers", regionLookups},
	{"GC barriers", gcBarriers},
	{"external timestamp", externalTimestamp},
	{"meta storage", metaStorage},
	{"resource groups", resourceGroups},
}

const patience = 2 * time.Minute

func main() {
	file := log.FileLogConfig{Filename: os.Getenv("CLIENT_LOG")}
	logger, properties, err := log.InitLogger(&log.Config{Level: "info", File: file})
	if err != nil {
		fmt.Printf("pd-client: cannot set up logging: %v\n", err)
		os.Exit(1)
	}
	log.ReplaceGlobals(logger, properties)
	status := 0
	for _, check := range checks {
		isNamed := func(word string) bool { return strings.Contains(check.name, word) }
		if len(os.Args) > 1 && !slices.ContainsFunc(os.Args[1:], isNamed) {
			continue
		}
		begin, outcome := time.Now(), "ok"
		if err := attempt(check.run); err != nil {
			status, outcome = 1, "FAILED: "+err.Error()
		}
		fmt.Printf("pd-client  %-42s %6.2f s  %s\n", check.name, time.Since(begin).Seconds(), outcome)
	}
	os.Exit(status)
}

func attempt(run func(context.Context, pd.Client, string) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return run(ctx, c, fmt.Sprintf("p%d", time.Now().UnixNano()))
}

func connect(ctx context.Context, options ...opt.ClientOption) (pd.Client, error) {
	return pd.NewClientWithContext(ctx, "test", []string{os.Getenv("SCHEDULER")}, pd.SecurityOption{}, options...)
}

func timestamp(ctx context.Context, c pd.Client) (uint64, error) {
	physical, logical, err := c.GetTS(ctx)
	return uint64(physical<<18 | logical), err
}
