// A correct controller with npm's `@kubernetes/client-node`.
//
// Each database owns a Deployment, and its status counts the ready pods. It also has a ConfigMap in
// the namespace kube-public. An owner cannot be in another namespace, so a finalizer deletes that.
import { setTimeout as sleep } from "node:timers/promises";
import * as k8s from "@kubernetes/client-node";

const DATABASES = { group: "example.com", version: "v1", plural: "databases" };
const FINALIZER = "example.com/unregister";
const MERGE = k8s.setHeaderOptions("Content-Type", k8s.PatchStrategy.MergePatch);
const APPLY = k8s.setHeaderOptions("Content-Type", k8s.PatchStrategy.ServerSideApply);
const RETRY_MS = 500;

const config = new k8s.KubeConfig();
config.loadFromDefault();
const [apps, core, custom] = [k8s.AppsV1Api, k8s.CoreV1Api, k8s.CustomObjectsApi].map((api) =>
  config.makeApiClient(api),
);

function ignoreNotFound(error) {
  if (error.code !== 404) throw error;
}

function applied(body) {
  const { name, namespace } = body.metadata;
  return { name, namespace, body, fieldManager: "databases", force: true };
}

function deploymentOf({ apiVersion, kind, metadata: { name, namespace, uid }, spec }) {
  const labels = { database: name };
  return {
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata: { name, namespace, ownerReferences: [{ apiVersion, kind, name, uid, controller: true }] },
    spec: {
      replicas: spec.size,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: "database", image: "database" }] } },
    },
  };
}

async function reconcile(namespace, name) {
  const address = { ...DATABASES, namespace, name };
  const database = await custom.getNamespacedCustomObject(address).catch(ignoreNotFound);
  if (!database) return;
  const { finalizers = [], resourceVersion, deletionTimestamp } = database.metadata;
  const setFinalizers = (names) =>
    custom.patchNamespacedCustomObject({ ...address, body: { metadata: { resourceVersion, finalizers: names } } }, MERGE);
  const entry = { namespace: "kube-public", name: `${namespace}.${name}` };

  if (deletionTimestamp) {
    await core.deleteNamespacedConfigMap(entry).catch(ignoreNotFound);
    await setFinalizers(finalizers.filter((each) => each !== FINALIZER));
    return;
  }
  if (!finalizers.includes(FINALIZER)) await setFinalizers([...finalizers, FINALIZER]);
  await core.patchNamespacedConfigMap(applied({ apiVersion: "v1", kind: "ConfigMap", metadata: entry }), APPLY);
  const deployment = await apps.patchNamespacedDeployment(applied(deploymentOf(database)), APPLY);
  const ready = deployment.status?.readyReplicas ?? 0;
  if (database.status?.ready !== ready) {
    await custom.patchNamespacedCustomObjectStatus({ ...address, body: { status: { ready } } }, MERGE);
  }
}

// A Deployment has the name of its database, so both informers fill one queue.
const queue = new Set();
let working = false;

async function enqueue({ metadata }) {
  queue.add(`${metadata.namespace}/${metadata.name}`);
  if (working) return;
  working = true;
  for (const key of queue) {
    queue.delete(key);
    try {
      await reconcile(...key.split("/"));
    } catch (error) {
      console.error(`${key}: ${error.message}`);
      queue.add(key);
      await sleep(RETRY_MS);
    }
  }
  working = false;
}

function inform(path, list) {
  const informer = k8s.makeInformer(config, path, list);
  informer.on("change", enqueue);
  informer.on("error", (error) => {
    console.error(`${path}: ${error.message}`);
    setTimeout(() => informer.start(), RETRY_MS);
  });
  informer.start();
}

inform("/apis/example.com/v1/databases", () => custom.listClusterCustomObject(DATABASES));
inform("/apis/apps/v1/deployments", () => apps.listDeploymentForAllNamespaces());
