// Package ordered puts a B-tree map behind an interface.
//
// Go compiles every method of a generic type again in each package that can reach it, even through unexported fields.
// Most packages can reach the two dozen tables of the metadata, and the interface spares them that work.
package ordered
