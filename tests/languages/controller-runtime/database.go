package main

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Database is the custom resource.
type Database struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec struct {
		Size int `json:"size"`
	} `json:"spec"`
	Status struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	} `json:"status"`
}

type DatabaseList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []Database `json:"items"`
}

func (db *Database) DeepCopyObject() runtime.Object {
	copied := *db
	copied.ObjectMeta = *db.ObjectMeta.DeepCopy()
	copied.Status.Conditions = slices.Clone(db.Status.Conditions)
	return &copied
}

func (list *DatabaseList) DeepCopyObject() runtime.Object {
	copied := DatabaseList{TypeMeta: list.TypeMeta, ListMeta: *list.ListMeta.DeepCopy()}
	for _, db := range list.Items {
		copied.Items = append(copied.Items, *db.DeepCopyObject().(*Database))
	}
	return &copied
}

func registerDatabase(scheme *runtime.Scheme) {
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.AddKnownTypes(version, &Database{}, &DatabaseList{})
	metav1.AddToGroupVersion(scheme, version)
}
