"""The parts of the cluster feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import CliCommand, Feature, Files, Process, Section, ServiceEntry

FEATURE: Final = Feature(
    contract=1,
    requires=("forecasts",),
    sections={
        "cluster": Section("config:ClusterSection", read="config:read_cluster"),
        "cache": Section("settings.cache:CacheSection", read="settings.cache:read_cache"),
        "storage": Section("settings.storage:StorageSection", read="settings.storage:read_storage"),
        "sites": Section("settings.sites:SitesSection", read="settings.sites:read_sites"),
    },
    routes={
        "/v1/cluster": "api:routes",
        "/api/v1/cluster": "api:routes",
        "/v1/applications": "storage.api.routes:socket_routes",
        "/v1/sites": "storage.api.routes:socket_routes",
        "/api/v1/applications": "storage.api.routes:console_routes",
        "/api/v1/sites": "storage.api.routes:console_routes",
    },
    access_settings=(
        *(f"cluster.{key}" for key in ("ca", "key_file", "secret_file", "public_file")),
        *(f"sites.{key}" for key in ("ca", "key_file")),
        # these stores hold the applications' credentials
        *(f"storage.{key}" for key in ("tls", "engine", "etcd", "nats")),
    ),
    files=Files(access="restored_applications:keep_access"),
    pages=("pages:PAGES",),
    commands={
        "app": CliCommand(
            "cli.applications:app", "several gateways", "Manage the programs that use the site's store."
        ),
        "cluster": CliCommand(
            "cli.group:cluster", "several gateways", "Manage a site's cluster and its shared store."
        ),
        "storage": CliCommand(
            "cli.storage:storage", "several gateways", "Serve the site's store to programs."
        ),
    },
    change_facts="change_plan:facts",
    change_plan="change_plan:consequences",
    command_hooks="cli.hooks:Hooks",
    processes=(Process(name="storage", arguments=("storage", "--state", "{state}"), triggers=("store",)),),
    services=(
        ServiceEntry(name="cache", create="cache.service:create", section="cache", reads_files=True),
        ServiceEntry(
            name="cache queue",
            create="cache.removal:RemovedCache",
            section="cluster",
            settings="cache.removal:settings",
        ),
        ServiceEntry(  # after the cache, which handles requests for keys if it is configured
            name="cluster",
            create="embedded.service:create",
            section="cluster",
            needs_restart=True,
            reads_files=True,
        ),
        ServiceEntry(
            name="leading",
            create="commanding.service:create",
            section="cluster",
            settings="commanding.service:settings",
            needs_restart=True,
        ),
        ServiceEntry(
            name="storage",
            create="storage.service:create",
            section="storage",
            settings="storage.service:settings",
            leftovers=("store",),
        ),
    ),
)
