package base

import "errors"

// FieldQuota is the Field of an ErrOverloaded that a keyspace's write rate has caused.
// The reason is not a new one, because released clients back off properly only for that.
const FieldQuota = "quota"

// Throttled says whether err is such a refusal.
func Throttled(err error) bool {
	var e *Error
	return errors.Is(err, ErrOverloaded) && errors.As(err, &e) && e.Field == FieldQuota
}
