"""The old names of moved modules. `conclave.old_names` imports the present ones instead.

    ("node.faults", "node.faults"): "targets=effects",
    ("node", "node.lease"): "lease_expiry=expiry"     node.lease_expiry is now node.lease.expiry

Each key has the old and the present package. A module without `=` has kept its name. A moved
package needs a row for itself, and one for each of its modules.

A module that was split has the row of the module with most of its names. `MOVED_NAMES` lists the
other names, and those that were renamed:

    "node.old.Timer": "node.clock"                    node.old.Timer is now node.clock.Timer
    "node.old.tick": "node.clock:advance"             node.old.tick is now node.clock.advance

If the old module still exists, its `__getattr__` has to call `old_names.moved_name`.
"""

from __future__ import annotations

_PACKAGES = {
    ("cluster", "cluster"): "environment=host",
    ("cluster", "cluster.host"): "event log_file places reports",
    ("cluster", "cluster.model"): (
        "document errors link_selector selector service_settings state way=link_selector"
    ),
    ("cluster", "cluster.settings"): (
        "beginning=engine_defaults certificate config engine_defaults limits reach tls variables"
    ),
    ("cluster.environment", "cluster.host"): "exit_message installation ownership refusal",
    ("cluster", "cluster.client"): "client exchange=unix_http keyspace=contents launch",
    ("cluster", "tools.api"): "api=cluster async_api=async_cluster handle witness=diagnostics",
    ("cluster.client", "tools.api"): (
        "api=cluster async_api=async_cluster async_kv diagnostics handle kube kube_objects "
        "kube_restore kv service_handle watcher"
    ),
    ("cluster", "cluster.daemon"): "daemon directory startup",
    ("cluster", "cluster.faults"): "fault faults=active",
    ("cluster", "cluster.management"): (
        "condition etcd=member_client injection=fault_commands management=http "
        "params profile program roll=registry "
        "verbs=commands"
    ),
    ("cluster", "cluster.management.members"): "membership=commands",
    ("cluster.management", "cluster.management.members"): "member_commands=commands",
    ("cluster.management", "cluster.management.data"): (
        "caches disk_loss recovery_commands saved_states seeding"
    ),
    ("cluster.operations", "cluster.operations.members"): "change next_step",
    ("cluster.operations", "cluster.operations.stores"): (
        "aside drive intent next_store_step=next_step prepare rescue scratch site survey survivor"
    ),
    ("cluster", "cluster.process"): (
        "entry=child_main forker policy=restart_policy process=child zygote "
        "zygote_process=zygote_main throttle usage"
    ),
    ("cluster", "cluster.resources"): (
        "layout=node_config pages=shared_memory ports record=served_nodes"
    ),
    ("cluster", "cluster.supervisor"): (
        "leadership metrics readiness status supervisor table trend"
    ),
    ("cluster.dashboard", "cluster.dashboard"): "door=browser_auth verb=command",
    ("cluster.service_settings", "tools.settings"): "declaration=service_declaration",
    ("cluster.services", "cluster.probes"): "check outages",
    ("cluster.services", "cluster.process"): "runner",
    ("cluster.services", "cluster.management"): "commands=process_commands",
    ("cluster.management", "cluster.management"): "node_commands=commands",
    ("cluster.supervisor", "cluster.process"): "throttle usage",
    ("cluster.engine", "cluster.settings"): "beginning=engine_defaults",
    ("cluster.engine", "cluster.engine"): "entry=child_main",
    ("cluster.engine", "cluster.services"): "service_relay=relay",
    ("cluster.engine", "cluster.traffic"): "conduit=relay_connection relay relay_connection",
    ("cluster.traffic.kubernetes", "cluster.traffic"): "call=kube_call",
    ("node", "node.auth"): "jwt_tokens passwords tokens",
    ("node", "node.client"): "client=etcd_client client_link=connection",
    ("node", "node.corruption"): "chain=running_digest consistency=state_check",
    ("node", "node.faults"): (
        "clock=skewed_clock failpoint=failpoint_list failpoints fault=schema "
        "fault_share=effects faults=active"
    ),
    ("node.faults", "node.faults"): "targets=effects",
    ("node", "node.lease"): "lease_checkpoint=checkpoint lease_expiry=expiry",
    ("node", "node.member"): (
        "applier composition=parts housekeeping loop member=facade parts process "
        "publisher=status_writer sabotage=fault_wiring"
    ),
    ("node", "node.metrics"): "report=event_log status tally=counters telemetry=status_page",
    ("node", "node.options"): "founding_id go_duration retention_text token_option",
    ("node", "node.peers"): "addresses connections opinion=state_digest peers=messages",
    ("node", "node.requests"): (
        "lease_call=lease_requests membership=member_changes proposals reads transfers"
    ),
    ("node", "node.storage"): (
        "auto_compaction backup defragmentation disk quota retention=log_retention "
        "seed=restore snapshots"
    ),
    ("node.api", "node.api"): "line=work_queue queue=lock_waiters",
    ("node.machine", "node.machine"): "census=key_count names=key_filter puts=run",
    ("node.raft", "node.raft"): "roster=tracker",
    ("tools", "tools.drill.report"): "replay",
    ("tools", "tools.pytest"): (
        "pytest_clusters=clusters pytest_kube=kube pytest_plugin=plugin test_bed=clusters"
    ),
    ("tools", "tools.settings"): (
        "click_types cluster_options quantity service_declaration shell_command yaml_tree"
    ),
    ("tools", "tools.terminal"): "gauge=progress_bar prepare progress_bar signals streams top view",
    ("tools.cluster_options", "tools.settings.cluster_options"): "config limits tls",
    ("tools.top", "tools.terminal.top"): "app cell dialog feed",
    ("tools.view", "tools.terminal.view"): (
        "colour event_view fault_view health_view kv_view log_view reach_view service_view "
        "status_view table"
    ),
    ("tools.bench", "tools.bench"): "place=endpoint",
    ("tools.cli.backup", "cluster.operations.backups"): "files newest",
    ("tools.cli", "tools.settings"): "duration=click_types",
    ("tools.cli", "tools.cli"): "doctor=machine_check progress=launch_progress",
    ("tools.cli", "tools.cli.commands"): (
        "bench check cluster=up dashboard drill fault=partition kv look=status membership=add "
        "mirror node=nodes record=logs run tool=version top"
    ),
    (
        "tools.cli",
        "tools.cli.framework",
    ): "completion exit session settings target=chosen_cluster verb=command",
    ("tools.cli.commands", "tools.cli.commands"): (
        "kill=nodes pause=nodes promote=nodes remove=nodes replace=nodes restart=nodes "
        "resume=nodes start=nodes stop=nodes"
    ),
    ("tools.cli.framework", "tools.cli.framework"): "target=chosen_cluster",
    ("tools.cli", "tools.cli.options"): "connection tls_options user_options",
    ("tools.cli", "tools.settings.cluster_options"): "limit_options=limits",
    (
        "tools.cli",
        "tools.terminal.view",
    ): "colour event_view fault_view kv_view log_view status_view table",
    ("node.watch", "node.watch"): "replay=batch",
    ("tools.kube", "tools.kube"): "rest=idle",
    ("tools.kube", "tools.kube.client"): "kubeconfig",
    ("tools.kube.rest", "tools.kube.idle"): "access delayed kinds look queues",
    ("tools.kube.stand_in", "tools.kube.stand_in.files"): "mounts volumes",
    ("tools.kube.stand_in", "tools.kube.stand_in.pod_network"): "cable ports wiring",
    ("tools.kube", "tools.pytest"): "shared_plane=kube",
    ("tools.drill", "tools.drill.judge"): (
        "failover judge measure price=budget remains=final_state settle=resolve_unknown"
    ),
    ("tools.drill", "tools.drill.plan"): "chaos",
    ("tools.drill", "tools.scenario.plan"): (
        "file foresight=validate notation place=yaml_value plan=drill schema step"
    ),
    ("tools.drill", "tools.scenario.run"): "chance=selectors perform",
    ("tools.drill.plan", "tools.scenario"): "secret",
    ("tools.drill.plan", "tools.scenario.plan"): (
        "data_loss drill file jobs notation position schema service step toml_lines toml_tree "
        "validate variable yaml_value"
    ),
    ("tools.drill.plan", "tools.scenario.secret"): "hiding",
    ("tools.drill.run", "tools.scenario.run"): (
        "cluster_secrets data_steps execute images manifests perform selectors"
    ),
    ("tools.drill.view", "tools.report"): "markup",
    ("tools.drill.plan.secret", "tools.scenario.secret"): "fields keys names",
    ("tools.drill", "tools.drill.report"): "archive document",
    ("tools.drill", "tools.drill.run"): (
        "campaign=batch gate leak=footprint ledger=injections "
        "recorded=rejudge runner script site=cluster surroundings=environment undo"
    ),
    ("tools.drill.run", "tools.drill.run"): "target=cluster",
    ("tools.drill.judge", "tools.drill.run"): "rejudge",
    ("tools.drill.probe", "tools.drill.probe"): (
        "crew=clients ending=final_read link=connection mix=operations pace=rate"
    ),
    ("tools.explore", "tools.explore.model"): "denied=records records result server start waits",
    ("tools.explore", "tools.explore.report"): (
        "accept finding notes outcome resume tally unsent view"
    ),
    ("tools.explore", "tools.explore.run"): "spec=kinds",
    ("tools.explore", "tools.explore.verdict"): (
        "baseline confirm doubt=baseline idle reference=confirm schedule"
    ),
    ("tools.explore.backend.kube", "tools.explore.backend.kube"): (
        "client=control_plane elections=cluster finalizer=cluster "
        "step_writes=writes webhooks=cluster"
    ),
    ("tools.explore.backend.kube", "tools.explore.objects"): "store",
    ("tools.explore.backend.kube", "tools.explore.run"): "activity comparison wait=activity",
    ("tools.explore.plan", "tools.explore.faults"): "stale",
    ("tools.explore.plan", "tools.explore.plan"): (
        "entry=scenario parts=scenario similar=patterns trial=planned_run trials=choice "
        "unused=scenario"
    ),
    ("tools.explore.plan", "tools.explore.report"): "symptom_pattern",
    ("tools.explore.properties", "tools.explore.properties.schema"): "known_types values",
    ("tools.explore.verdict", "tools.explore.verdict.queue"): "batches suspects sweeps",
    ("tools.explore.resume", "tools.explore.report"): (
        "digests=origin reports=origin takeover=resume"
    ),
    ("tools.explore.run", "tools.explore"): "inject=faults",
    ("tools.explore.run", "tools.explore.backend"): (
        "attempt backend cpu=processes files held=processes runs=backend trace=cluster workspace"
    ),
    ("tools.explore.run", "tools.explore.backend.kube"): (
        "client=control_plane control_plane elections=cluster"
    ),
    ("tools.explore.run", "tools.explore.objects"): "store",
    ("tools.explore.run", "tools.explore.run"): "fault=injector panics=services wait=activity",
    ("tools.explore.run", "tools.explore.run.rules"): "limits patience=limits retries=step",
    ("tools.explore.run.cases", "tools.explore.properties"): (
        "changes=updates deletions=cleanup restarts=quiet"
    ),
    ("tools.explore.run.inject", "tools.explore.faults"): "choose=table conflict late race stale",
    ("tools.explore.run.inject", "tools.explore.run"): "injector",
    ("tools.explore.view", "tools.explore.report.view"): (
        "entries=text extent github junit page text traces=page"
    ),
    (
        "tools.etcd",
        "tools.etcd",
    ): "beginning=bootstrap founding=identity place=data_directory",
    ("transport", "transport"): "pausable_transport=impaired_transport valve=impaired_transport",
    ("transport", "transport.mesh"): (
        "fault frame impaired=fault_mesh link=peer_connection memory mesh port route traffic zeromq"
    ),
    ("transport", "transport.shared_memory"): "board=document page region",
    ("transport.tls", "transport.tls"): "rehearsal=check",
}
_SPLIT_MODULES = {
    ("tools.drill.errors", "tools.scenario.errors"): "BadDrill ExecFailed ExecKilled StepFailed",
    ("tools.drill.judge.budget", "tools.scenario.measure.leaders"): "TWO_LEADERS_MS",
    ("tools.drill.judge.disaster.epoch", "tools.scenario.measure.rollback"): "READER Rollback",
    ("tools.drill.judge.promise", "tools.scenario.measure.events"): "PauseSpan",
    ("tools.drill.judge.promise", "tools.scenario.measure.leaders"): (
        "MOMENT_MS PromiseRun Reign SILENCE_MS leader_spans reigns_of silent_leader without_pauses"
    ),
    ("tools.drill.judge.service", "tools.scenario.measure.events"): "is_death pauses_of",
    ("tools.drill.report.document", "tools.scenario.measure.span"): "ServiceSpan SpanKind",
    ("tools.drill.run.cluster", "tools.scenario.run.cluster"): (
        "CALL_MS LAUNCH_S cluster_config own_cluster"
    ),
    ("tools.drill.run.injections", "tools.scenario.run.done_step"): "DoneStep done_step text_of",
    ("tools.drill.run.kubernetes", "tools.scenario.run.kube_programs"): (
        "bin_directory require_bin_directory require_programs"
    ),
    ("tools.drill.run.secret", "tools.scenario.run.secret"): (
        "hiding_secrets naming_variables secrets_of"
    ),
    ("tools.drill.run.service_trace", "tools.scenario.run.secret"): "hidden",
    ("tools.drill.run.services", "tools.scenario.run.environment"): "exec_variables",
    ("tools.drill.view.block", "tools.report.verdict"): "Highlight Tone Verdict",
    ("tools.drill.view.junit", "tools.report.junit"): (
        "Case Result Suite case_element seconds suite_element suites_xml"
    ),
    ("tools.drill.view.markdown", "tools.report.markdown"): (
        "FINDINGS_MAX MARKS bullets fenced plain"
    ),
    ("tools.drill.view.page", "tools.report.page"): (
        "FINDINGS_MAX asset badge head header tile tiles whole_page"
    ),
    ("tools.drill.view.word", "tools.report.word"): (
        "DIRECTION LINES NONE T TEXT_MAX UNFIT clipped first fit listed plural short"
    ),
}
"""Rows of `MOVED_NAMES` in short form: the old and the present module, and the names."""
MOVED = {
    "conclave_pytest": "tools.pytest.plugin",
    "node.raft.reconfiguration": "node.raft.core",
}
MOVED_NAMES = {
    "cluster.AsyncCluster": "tools.api.async_cluster",
    "cluster.Cluster": "tools.api.cluster",
    "cluster.client.client.launch": "cluster.client.launch",
    "cluster.client.client.remove": "cluster.directories.removal",
    "cluster.model.service_settings.build_settings": "tools.settings.service_declaration",
    "cluster.model.service_settings.read_check": "tools.settings.service_declaration",
    "cluster.model.service_settings.shell_command": "tools.settings.shell_command",
    "tools.drill.view.chart.latency_text": "tools.report.drawing",
    "tools.explore.properties.schema.Edit": "tools.explore.properties.schema.fields",
    "tools.explore.properties.schema.Field": "tools.explore.properties.schema.fields",
    "tools.explore.properties.schema.fields_in": "tools.explore.properties.schema.fields",
    "tools.explore.resume.takeover.Takeover": "tools.explore.report.resume:EarlierResults",
    "tools.kube.client.ApiConnection": "tools.kube.client.client",
    "tools.kube.client.BODY_BYTES_MAX": "tools.kube.client.client",
    "tools.kube.client.CALL_S": "tools.kube.client.client",
    "tools.kube.client.IDLE_MAX": "tools.kube.client.client",
    "tools.kube.client.KubeClient": "tools.kube.client.client",
    "tools.kube.client.MERGE": "tools.kube.client.client",
    "tools.kube.client.NETWORK_ERRORS": "tools.kube.client.client",
    "tools.kube.client.STRATEGIC_MERGE": "tools.kube.client.client",
    "tools.kube.client.WATCH_GRACE_S": "tools.kube.client.client",
    "tools.kube.client.WATCH_S": "tools.kube.client.client",
}
"""Classes and functions that have left a module, with their present module and name."""
for (_before, _now), _names in _PACKAGES.items():
    for _name in _names.split():
        _old, _, _new = _name.partition("=")
        MOVED[f"{_before}.{_old}"] = f"{_now}.{_new or _old}"
for (_before, _now), _names in _SPLIT_MODULES.items():
    MOVED_NAMES.update({f"{_before}.{_name}": _now for _name in _names.split()})
