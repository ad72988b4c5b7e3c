package base

// FieldAtomic is the field of the ErrWrongRange that ends an atomic request whose
// keys a split has separated: no attempt of it was applied.
const FieldAtomic = "atomic"
