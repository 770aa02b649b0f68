package bitcask

import (
	"reflect"
	"testing"
)

// fill gives every field of a struct a value that is not zero.
func fill(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case v.CanInt():
		v.SetInt(1)
	default:
		v.SetUint(1)
	}
}

func TestEveryOptionReachesTheEngine(t *testing.T) {
	var o Options
	fill(reflect.ValueOf(&o).Elem())
	inner := reflect.ValueOf(o.forEngine()).Elem()
	for field := range reflect.TypeFor[Options]().Fields() {
		if inner.FieldByName(field.Name).IsZero() {
			t.Errorf("%s has no effect", field.Name)
		}
	}
}
