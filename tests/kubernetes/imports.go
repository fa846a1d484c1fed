// Package kubernetes makes `go mod tidy` keep the modules that the storage tests import.
package kubernetes

import (
	_ "k8s.io/apiserver/pkg/storage/etcd3/testing"
)
