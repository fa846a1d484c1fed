//! Gives each Database a ConfigMap with its size, and reports that size in the status.
//!
//! With `BUG=no-retry`, a failed reconciliation is repeated only after the next event.

use std::{env, sync::Arc, time::Duration};

use futures_util::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::runtime::{Controller, controller::Action, watcher};
use kube::{Api, Client, CustomResource, Error, Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, CustomResource, Debug, Deserialize, Serialize)]
#[kube(group = "example.com", version = "v1", kind = "Database")]
#[kube(namespaced, schema = "disabled")]
struct DatabaseSpec {
    size: i32,
}

async fn reconcile(database: Arc<Database>, client: Arc<Client>) -> Result<Action, Error> {
    let name = database.name_any();
    let namespace = database.namespace().expect("a Database has a namespace");
    let params = PatchParams::apply("database-controller").force();

    let settings = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "ownerReferences": [database.controller_owner_ref(&())]},
        "data": {"size": database.spec.size.to_string()},
    });
    Api::<ConfigMap>::namespaced(Client::clone(&client), &namespace)
        .patch(&name, &params, &Patch::Apply(settings))
        .await?;

    let status = json!({
        "apiVersion": "example.com/v1",
        "kind": "Database",
        "status": {"size": database.spec.size},
    });
    Api::<Database>::namespaced(Client::clone(&client), &namespace)
        .patch_status(&name, &params, &Patch::Apply(status))
        .await?;
    Ok(Action::await_change())
}

fn error_policy(_: Arc<Database>, _: &Error, _: Arc<Client>) -> Action {
    match env::var("BUG").as_deref() {
        Ok("no-retry") => Action::await_change(),
        _ => Action::requeue(Duration::from_secs(1)),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let client = Client::try_default().await?;
    let databases = Api::<Database>::all(client.clone());
    let settings = Api::<ConfigMap>::all(client.clone());
    Controller::new(databases, watcher::Config::default())
        .owns(settings, watcher::Config::default())
        .run(reconcile, error_policy, Arc::new(client))
        .for_each(async |result| {
            if let Err(error) = result {
                eprintln!("{error:?}");
            }
        })
        .await;
    Ok(())
}
