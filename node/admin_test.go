package node

import (
	"reflect"
	"testing"
)

func TestMethodsForwardedToLeaderExistInAdminService(t *testing.T) {
	for _, method := range followedMethods {
		if _, ok := reflect.TypeFor[*storeAdmin]().MethodByName(method); !ok {
			t.Errorf("there is no call %s", method)
		}
	}
}
