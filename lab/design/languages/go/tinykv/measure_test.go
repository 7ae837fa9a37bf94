package tinykv

import (
	"container/list"
	"strings"
	"testing"
)

func TestMeasureCountsEachObjectOnce(t *testing.T) {
	const size, overhead = 10_000, 300
	text := strings.Repeat("x", size)
	cycle := list.New()
	cycle.PushBack(text)
	for name, node := range map[string]any{
		"unexported field": &struct{ data []byte }{[]byte(text)[:size:size]},
		"unused capacity":  make([]byte, 0, size),
		"map key":          map[string]bool{text: true},
		"map value":        map[int][1]string{1: {text}},
		"shared pointer":   []*string{&text, &text, nil},
		"cycle":            cycle,
		"channel":          make(chan byte, size),
		"kept host":        []any{text, clientHost{newConnection(nil, nil)}},
	} {
		if got := measure(node); got < size || got > size+overhead {
			t.Errorf("%s: got %d bytes, want about %d", name, got, size)
		}
	}
}
