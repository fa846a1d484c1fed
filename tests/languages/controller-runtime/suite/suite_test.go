// An envtest suite with a generated namespace. With BUG=blind-retry, a lost response creates a
// second Secret.
package suite

import (
	"context"
	"os"
	"testing"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
)

var api client.Client

func createPassword(ctx context.Context, namespace string) error {
	for {
		name := metav1.ObjectMeta{Namespace: namespace, GenerateName: "password-"}
		err := api.Create(ctx, &corev1.Secret{ObjectMeta: name})
		if err == nil || os.Getenv("BUG") != "blind-retry" {
			return err
		}
		log.Log.Error(err, "cannot create the password")
		time.Sleep(200 * time.Millisecond)
	}
}

func TestPasswords(t *testing.T) {
	RegisterFailHandler(Fail)
	RunSpecs(t, "Passwords")
}

var _ = BeforeSuite(func() {
	log.SetLogger(zap.New(zap.WriteTo(GinkgoWriter), zap.UseDevMode(true)))
	environment := &envtest.Environment{CRDDirectoryPaths: []string{"../../crd.yaml"}}
	config, err := environment.Start()
	Expect(err).NotTo(HaveOccurred())
	DeferCleanup(environment.Stop)
	api, err = client.New(config, client.Options{})
	Expect(err).NotTo(HaveOccurred())
})

var _ = It("creates one Secret, and nothing else", func(ctx context.Context) {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"}}
	Expect(api.Create(ctx, namespace)).To(Succeed())

	Expect(createPassword(ctx, namespace.Name)).To(Succeed())

	secrets, maps := &corev1.SecretList{}, &corev1.ConfigMapList{}
	Expect(api.List(ctx, secrets, client.InNamespace(namespace.Name))).To(Succeed())
	Expect(len(secrets.Items)).To(Equal(1), "too many Secrets")
	// A controller manager would add kube-root-ca.crt. envtest has none.
	Expect(api.List(ctx, maps, client.InNamespace(namespace.Name))).To(Succeed())
	Expect(maps.Items).To(BeEmpty())
})
