// This controller gives each Database a password, a volume claim, settings and a Deployment.
// The environment variable BUG selects a planted bug.
package main

import (
	"context"
	"crypto/rand"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

var bug = os.Getenv("BUG")

type reconciler struct {
	client.Client
	// Only the planted bugs use this state, which a restart loses.
	password  string
	claimSize string
}

func main() {
	ctrl.SetLogger(logr.FromSlogHandler(slog.Default().Handler()))
	options := ctrl.Options{Metrics: metrics.Options{BindAddress: "0"}}
	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), options)
	utilruntime.Must(err)
	registerDatabase(manager.GetScheme())
	utilruntime.Must(ctrl.NewControllerManagedBy(manager).
		For(&Database{}).
		Owns(&corev1.Secret{}).
		Owns(&corev1.PersistentVolumeClaim{}).
		Owns(&corev1.ConfigMap{}).
		Owns(&appsv1.Deployment{}).
		Complete(&reconciler{Client: manager.GetClient(), password: rand.Text()}))
	utilruntime.Must(manager.Start(ctrl.SetupSignalHandler()))
}

func (r *reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	db := &Database{}
	if err := r.Get(ctx, request.NamespacedName, db); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if err := r.ensurePassword(ctx, db); err != nil {
		return ctrl.Result{}, err
	}
	if err := r.ensureClaim(ctx, db); err != nil {
		return ctrl.Result{}, err
	}
	settingsChanged, err := r.ensureSettings(ctx, db)
	if err != nil {
		return ctrl.Result{}, err
	}
	if err := r.ensureDeployment(ctx, db, settingsChanged); err != nil {
		return ctrl.Result{}, err
	}
	if bug == "stale-condition" && !settingsChanged {
		return ctrl.Result{}, nil
	}
	return ctrl.Result{}, r.ensureCondition(ctx, db)
}

func (r *reconciler) ensurePassword(ctx context.Context, db *Database) error {
	secret := &corev1.Secret{}
	_, err := r.ensure(ctx, db, secret, func() {
		if bug == "new-password" {
			secret.Data = map[string][]byte{"password": []byte(r.password)}
		} else if secret.Data["password"] == nil {
			secret.Data = map[string][]byte{"password": []byte(rand.Text())}
		}
	})
	return err
}

func (r *reconciler) ensureClaim(ctx context.Context, db *Database) error {
	const size = "1Gi"
	claim := &corev1.PersistentVolumeClaim{}
	if bug == "replaced-claim" && r.claimSize != size {
		// Resize by replacement. After a restart, the size seems to have changed.
		if r.Get(ctx, client.ObjectKeyFromObject(db), claim) == nil {
			return r.Delete(ctx, claim)
		}
		r.claimSize = size
	}
	_, err := r.ensure(ctx, db, claim, func() {
		claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
		claim.Spec.Resources.Requests = corev1.ResourceList{"storage": resource.MustParse(size)}
	})
	return err
}

func (r *reconciler) ensureSettings(ctx context.Context, db *Database) (changed bool, err error) {
	settings := &corev1.ConfigMap{}
	return r.ensure(ctx, db, settings, func() {
		settings.Data = map[string]string{"size": strconv.Itoa(db.Spec.Size)}
	})
}

func (r *reconciler) ensureDeployment(ctx context.Context, db *Database, restart bool) error {
	deployment := &appsv1.Deployment{}
	_, err := r.ensure(ctx, db, deployment, func() {
		pod := &deployment.Spec.Template
		if deployment.CreationTimestamp.IsZero() {
			pod.Labels = map[string]string{"database": db.Name}
			pod.Spec.Containers = []corev1.Container{{Name: "database", Image: "database:1"}}
			deployment.Spec.Selector = &metav1.LabelSelector{MatchLabels: pod.Labels}
		}
		// A changed annotation restarts the pods with the new settings.
		if bug != "missed-rollout" {
			pod.Annotations = map[string]string{"settings": strconv.Itoa(db.Spec.Size)}
		} else if restart {
			pod.Annotations = map[string]string{"restartedAt": time.Now().Format(time.RFC3339Nano)}
		}
	})
	return err
}

func (r *reconciler) ensureCondition(ctx context.Context, db *Database) error {
	changed := meta.SetStatusCondition(&db.Status.Conditions, metav1.Condition{
		Type:               "Ready",
		Status:             metav1.ConditionTrue,
		Reason:             "Reconciled",
		ObservedGeneration: db.Generation,
	})
	if !changed {
		return nil
	}
	return r.Status().Update(ctx, db)
}

// ensure creates or patches a child object that has the database's name.
func (r *reconciler) ensure(
	ctx context.Context, db *Database, child client.Object, mutate func(),
) (changed bool, err error) {
	child.SetNamespace(db.Namespace)
	child.SetName(db.Name)
	result, err := controllerutil.CreateOrPatch(ctx, r.Client, child, func() error {
		mutate()
		return ctrl.SetControllerReference(db, child, r.Scheme())
	})
	return result != controllerutil.OperationResultNone, err
}
