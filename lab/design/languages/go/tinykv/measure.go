package tinykv

import "reflect"

// measure estimates the bytes of memory that can be reached from a node. Reflection does not show the variables of a
// closure, the elements in a channel, or the unused capacity of a map.
func measure(node any) int {
	return visited{}.indirectSize(reflect.ValueOf(&node).Elem())
}

// visited holds the objects that have been counted, so that shared ones count once and cycles end.
type visited map[object]bool

// object identifies the target of a pointer, slice or map. By address alone, a struct would equal its first field,
// and the total would depend on the order in which a map is walked.
type object struct {
	address uintptr
	typ     reflect.Type
	length  int
}

func (v visited) isNew(reference reflect.Value, length int) bool {
	target := object{reference.Pointer(), reference.Type(), length}
	// A node may keep its host, whose buffers are not the node's.
	if reference.IsNil() || v[target] || target.typ == reflect.TypeFor[*connection]() {
		return false
	}
	v[target] = true
	return true
}

func (v visited) totalSize(value reflect.Value) int {
	return int(value.Type().Size()) + v.indirectSize(value)
}

// indirectSize returns the size of all that a value refers to, without the value itself.
func (v visited) indirectSize(value reflect.Value) int {
	size := 0
	switch value.Kind() {
	case reflect.String:
		size = value.Len()
	case reflect.Chan:
		size = value.Cap() * int(value.Type().Elem().Size())
	case reflect.Interface:
		if !value.IsNil() {
			size = v.totalSize(value.Elem())
		}
	case reflect.Pointer:
		if v.isNew(value, 1) {
			size = v.totalSize(value.Elem())
		}
	case reflect.Struct:
		for _, field := range value.Fields() {
			size += v.indirectSize(field)
		}
	case reflect.Array:
		for i := range value.Len() {
			size += v.indirectSize(value.Index(i))
		}
	case reflect.Slice:
		if v.isNew(value, value.Cap()) {
			array := value.Slice(0, value.Cap())
			for i := range array.Len() {
				size += v.totalSize(array.Index(i))
			}
		}
	case reflect.Map:
		if v.isNew(value, value.Len()) {
			for entry := value.MapRange(); entry.Next(); {
				size += v.totalSize(entry.Key()) + v.totalSize(entry.Value())
			}
		}
	}
	return size
}
