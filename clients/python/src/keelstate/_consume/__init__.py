"""The worker behind keelstate.kafka. docs/partition-ownership.md has the design.

It has the rules of the Go packages client/internal/consume and client/internal/txn, which state the
invariants CO1 to CO3, TN1 and TN2. Change them together, because workers of both languages share jobs.
Watermarks are milliseconds since 1970 plus 1, or 0 for none.
"""
