/**
 * Groups of slow tests that CI runs after `npm test`. Each has only the broadest tests for its area. The rest run
 * nightly with `npm run test:full`.
 */
export const ciGroups: Readonly<Record<string, readonly string[]>> = {
  /** One test with real software for each of the three promises. Part of `npm run check`. */
  promises: [
    "test/e2e/cluster/database/runtime.full.test.ts",
    "test/e2e/cluster/zero-downtime-deploy.full.test.ts",
    "test/diagnostics/trace/application/diagnose.full.test.ts",
  ],
  /** Long simulations and end-to-end tests. `npm test` skips them, but they count toward coverage. */
  integration: [
    "test/cluster/liveness/liveness.test.ts",
    "test/cluster/manager/attacks.test.ts",
    "test/cluster/manager/backup.test.ts",
    "test/cluster/membership/relays.test.ts",
    "test/cluster/node/cluster-node.test.ts",
    "test/cluster/node/hostile-worker.test.ts",
    "test/cluster/node/multi-manager.test.ts",
    "test/cluster/simulation/schedules.test.ts",
    "test/cluster/wireguard/conversion-faults.test.ts",
    "test/cluster/wireguard/restore.test.ts",
    "test/daemon/purge.test.ts",
    "test/e2e/address-reuse.test.ts",
    "test/e2e/attacks-conntrack.test.ts",
    "test/e2e/attacks-flows.test.ts",
    "test/e2e/attacks-host.test.ts",
    "test/e2e/attacks-ipv6.test.ts",
    "test/e2e/attacks-links.test.ts",
    "test/e2e/attacks-neighbor.test.ts",
    "test/e2e/attacks-siblings.test.ts",
    "test/e2e/attacks-spoofing.test.ts",
    "test/e2e/boot.test.ts",
    "test/e2e/bridge-address.test.ts",
    "test/e2e/other-bridges.test.ts",
    "test/e2e/overlay-icc-off.test.ts",
    "test/e2e/policy/attacks.test.ts",
    "test/e2e/resolver-crash.test.ts",
    "test/e2e/resolver-port.test.ts",
    "test/e2e/sandbox-files.test.ts",
    "test/e2e/services/draining.test.ts",
    "test/e2e/services/names.test.ts",
    "test/e2e/services/new-backend.test.ts",
    "test/e2e/services/vip.test.ts",
  ],
  /** Multi-node tests in a lab. */
  cluster: [
    "test/e2e/cluster/encryption/default.full.test.ts",
    "test/e2e/cluster/jobs.full.test.ts",
    "test/e2e/cluster/managers.full.test.ts",
    "test/e2e/cluster/mesh.full.test.ts",
    "test/e2e/cluster/names.full.test.ts",
    "test/e2e/cluster/services.full.test.ts",
    "test/e2e/cluster/smoke.full.test.ts",
    "test/e2e/cluster/stack.full.test.ts",
    "test/e2e/cluster/upgrade.full.test.ts",
    "test/cluster/etcd/etcd-process.full.test.ts",
    "test/core/store/etcd-store.full.test.ts",
  ],
  /** Integration with the latest Docker, Compose and Podman. */
  engines: [
    "test/cli/compose/oracle.full.test.ts",
    "test/e2e/cluster/compose-keys.full.test.ts",
    "test/e2e/cluster/docker/forky-services.full.test.ts",
    "test/e2e/cluster/podman.full.test.ts",
    "test/e2e/daemon/cni.full.test.ts",
  ],
  /** Single-host end-to-end and security tests. */
  host: [
    "test/e2e/daemon/attacks-files.full.test.ts",
    "test/e2e/daemon/attacks-net-admin.full.test.ts",
    "test/e2e/daemon/attacks-runtime.full.test.ts",
    "test/e2e/daemon/container-lifecycle.full.test.ts",
    "test/e2e/daemon/doctor.full.test.ts",
    "test/e2e/daemon/invalid-requests.full.test.ts",
    "test/e2e/daemon/read-only.full.test.ts",
    "test/e2e/etcd-guard.full.test.ts",
    "test/e2e/fast-path/paths.full.test.ts",
    "test/e2e/host-firewall/other-paths.full.test.ts",
    "test/network/fast-path/loader.full.test.ts",
    "test/e2e/dns-forwarding.full.test.ts",
    "test/e2e/isolation.full.test.ts",
    "test/e2e/service-discovery.full.test.ts",
    "test/e2e/nat.full.test.ts",
    "test/e2e/overlay.full.test.ts",
    "test/e2e/policy/lifecycle.full.test.ts",
    "test/e2e/policy/overlay.full.test.ts",
    "test/e2e/restart.full.test.ts",
    "test/e2e/taken-ports.full.test.ts",
    "test/e2e/translated-connections.full.test.ts",
    "test/e2e/tunnel-guard.full.test.ts",
  ],
  /** The new-user experience: documented commands and the Debian package. */
  release: [
    "test/cli/ssh/shared-connection.full.test.ts",
    "test/packaging/deb.full.test.ts",
    "test/packaging/workflow.full.test.ts",
    "test/docs/readme-network.full.test.ts",
    "test/docs/guides.full.test.ts",
  ],
  /** Clusters under faults and load. */
  faults: [
    "test/diagnostics/trace/application/all-clear.full.test.ts",
    "test/e2e/cluster/encryption/conversion.full.test.ts",
    "test/e2e/cluster/faults.full.test.ts",
    "test/e2e/cluster/lifecycle.full.test.ts",
    "test/e2e/cluster/rollouts.full.test.ts",
    "test/e2e/cluster/traefik.full.test.ts",
    "test/e2e/cluster/traffic.full.test.ts",
    "test/e2e/cluster/zero-downtime.full.test.ts",
  ],
  /** Comparisons with Docker, Podman, registries and firewalls. */
  peers: [
    "test/e2e/cluster/docker/forky.full.test.ts",
    "test/e2e/cluster/podman5-services.full.test.ts",
    "test/e2e/daemon/confinement.full.test.ts",
    "test/e2e/daemon/images.full.test.ts",
    "test/e2e/host-firewall/parity.full.test.ts",
    "test/e2e/other-firewalls.full.test.ts",
  ],
  /** The longer guides, the npm package and the UI. */
  guides: [
    "test/packaging/npm.full.test.ts",
    "test/docs/backup.full.test.ts",
    "test/docs/environments.full.test.ts",
    "test/docs/migrate-from-compose.full.test.ts",
    "test/cli/ui/page/appearance.full.test.ts",
    "test/cli/ui/page/lab.full.test.ts",
    "test/cli/ui/page/power-loss.full.test.ts",
  ],
  /** A second pass over tests from other groups, which CI runs with WEFT_FAST_PATH=1. */
  "fast-path": [
    "test/e2e/attacks-spoofing.test.ts",
    "test/e2e/cluster/mesh.full.test.ts",
    "test/e2e/isolation.full.test.ts",
    "test/e2e/policy/attacks.test.ts",
    "test/e2e/policy/lifecycle.full.test.ts",
    "test/e2e/policy/overlay.full.test.ts",
    "test/e2e/tunnel-guard.full.test.ts",
  ],
  /** IPsec, WireGuard, VLANs, ipvlan and AppArmor. Run in a VM if the host kernel is missing a feature. */
  kernel: [
    "test/e2e/encrypted-guard.test.ts",
    "test/linux/facts/all-features.test.ts",
    "test/linux/facts/host-vlan.test.ts",
    "test/linux/kernel/native/ipsec.test.ts",
    "test/linux/kernel/native/link-kinds.test.ts",
    "test/linux/kernel/native/wireguard.test.ts",
    "test/linux/reconciler/encrypted-overlay.test.ts",
    "test/containers/runtime/apparmor.test.ts",
  ],
};

/** `.ci/run` must finish within an hour on two slow cores, so it runs these groups only if they are named. */
export const longGroups: readonly string[] = ["faults", "peers", "guides", "fast-path", "kernel"];

/** These count failed requests or wait for elections. A second lab on the same two cores would starve their daemons. */
export const runsAlone: readonly string[] = [
  "test/e2e/cluster/dns-restart.full.test.ts",
  "test/e2e/cluster/encryption/default.full.test.ts",
  "test/e2e/cluster/managers.full.test.ts",
  "test/e2e/cluster/rollouts.full.test.ts",
  "test/e2e/cluster/upgrade.full.test.ts",
  "test/e2e/cluster/zero-downtime-deploy.full.test.ts",
  "test/e2e/cluster/zero-downtime.full.test.ts",
];
