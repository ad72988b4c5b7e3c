package ordered

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Map has the methods of btree.Map that are in use. Two values are equal only if they are the same map.
type Map[K cmp.Ordered, V any] interface {
	Get(key K) (V, bool)
	Set(key K, value V) (V, bool)
	Delete(key K) (V, bool)
	Len() int
	Max() (K, V, bool)
	Values() []V
	Scan(visit func(K, V) bool)
	Reverse(visit func(K, V) bool)
	Ascend(from K, visit func(K, V) bool)
	Descend(from K, visit func(K, V) bool)
	// Copy takes constant time, because the maps share their nodes until one changes them.
	Copy() Map[K, V]
}

// New returns an empty map whose tree has that degree.
func New[K cmp.Ordered, V any](degree int) Map[K, V] { return tree[K, V]{btree.NewMap[K, V](degree)} }

type tree[K cmp.Ordered, V any] struct{ *btree.Map[K, V] }

func (t tree[K, V]) Copy() Map[K, V] { return tree[K, V]{t.Map.Copy()} }
