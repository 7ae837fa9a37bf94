// Compares the stored file system with the acknowledged one.

package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/juicedata/juicefs/pkg/meta"
)

// A node is a file or a directory. A directory has only an inode here; fsck checks its link count.
type node struct {
	inode  meta.Ino
	links  uint32
	length uint64
	slices []meta.Slice
	xattr  string
}

// A tree maps absolute paths to their nodes.
type tree map[string]node

func verify(fs meta.Meta, acknowledged tree) {
	stored := tree{}
	stored.read(fs, "", meta.RootInode)
	var problems []string
	for path, expected := range acknowledged {
		if found, exists := stored[path]; !exists {
			problems = append(problems, path+" is missing")
		} else if !reflect.DeepEqual(found, expected) {
			problems = append(problems, fmt.Sprintf("%s is %+v, expected %+v", path, found, expected))
		}
	}
	for path := range stored {
		if _, exists := acknowledged[path]; !exists {
			problems = append(problems, path+" should not exist")
		}
	}
	options := meta.CheckOpt{Recursive: true, Slices: map[meta.Ino][]meta.Slice{}}
	if err := fs.Check(meta.Background(), "/", &options); err != nil {
		problems = append(problems, "fsck: "+err.Error())
	}
	if len(problems) > 0 {
		slices.Sort(problems)
		report.Fatalf("the file system differs from what was acknowledged:\n%s", strings.Join(problems, "\n"))
	}
}

// read adds everything below a directory.
func (t tree) read(fs meta.Meta, parent string, directory meta.Ino) {
	ctx := meta.Background()
	var entries []*meta.Entry
	must(fs.Readdir(ctx, directory, 1, &entries), "list %s/", parent)
	for _, entry := range entries {
		name := string(entry.Name)
		if name == "." || name == ".." {
			continue
		}
		path, found := parent+"/"+name, node{inode: entry.Inode}
		if entry.Attr.Typ == meta.TypeDirectory {
			t.read(fs, path, entry.Inode)
		} else {
			var xattr []byte
			must(fs.GetXattr(ctx, entry.Inode, xattrName, &xattr), "get an attribute of %s", path)
			must(fs.Read(ctx, entry.Inode, 0, &found.slices), "read %s", path)
			found.links, found.length, found.xattr = entry.Attr.Nlink, entry.Attr.Length, string(xattr)
		}
		t[path] = found
	}
}
