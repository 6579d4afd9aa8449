/**
 * Groups of slow tests that CI runs after `npm test`. CI must finish within 30 minutes on two cores, so each
 * group has only the broadest tests for its area. The rest run nightly with `npm run test:full`.
 */
export const ciGroups: Readonly<Record<string, readonly string[]>> = {
  /** Multi-node tests in a lab. */
  cluster: [
    "test/cluster/database/runtime.full.test.ts",
    "test/cluster/examples.full.test.ts",
    "test/cluster/expose.full.test.ts",
    "test/cluster/faults.full.test.ts",
    "test/cluster/life.full.test.ts",
    "test/cluster/macvlan.full.test.ts",
    "test/cluster/managers.full.test.ts",
    "test/cluster/mesh.full.test.ts",
    "test/cluster/names.full.test.ts",
    "test/cluster/plugins/plugins.full.test.ts",
    "test/cluster/policy/random.full.test.ts",
    "test/cluster/service-removal.full.test.ts",
    "test/cluster/services.full.test.ts",
    "test/cluster/stack.full.test.ts",
    "test/cluster/traffic.full.test.ts",
    "test/cluster/tunnel-guard.full.test.ts",
    "test/gossip/serf/serf.full.test.ts",
    "test/store/etcd-store.full.test.ts",
    "test/ui/page/lab.full.test.ts",
  ],
  /** Integration with the latest Docker and Podman. */
  engines: [
    "test/cluster/docker/forky-services.full.test.ts",
    "test/cluster/docker/forky.full.test.ts",
    "test/cluster/podman.full.test.ts",
    "test/cluster/podman5-services.full.test.ts",
    "test/e2e/daemon/cni.full.test.ts",
    "test/e2e/daemon/confinement.full.test.ts",
    "test/e2e/other-firewalls.full.test.ts",
  ],
  /** Single-host end-to-end and security tests. */
  host: [
    "test/e2e/daemon/attacks-files.full.test.ts",
    "test/e2e/daemon/attacks-net-admin.full.test.ts",
    "test/e2e/daemon/attacks-runtime.full.test.ts",
    "test/e2e/daemon/commands.full.test.ts",
    "test/e2e/daemon/doctor.full.test.ts",
    "test/e2e/daemon/images.full.test.ts",
    "test/e2e/daemon/refusals.full.test.ts",
    "test/e2e/etcd-guard.full.test.ts",
    "test/e2e/forwarding.full.test.ts",
    "test/e2e/isolation.full.test.ts",
    "test/e2e/lan-overlay.full.test.ts",
    "test/e2e/names.full.test.ts",
    "test/e2e/nat.full.test.ts",
    "test/e2e/overlay.full.test.ts",
    "test/e2e/policy/life.full.test.ts",
    "test/e2e/policy/overlay.full.test.ts",
    "test/e2e/restart.full.test.ts",
    "test/e2e/taken-ports.full.test.ts",
    "test/e2e/tunnel-guard.full.test.ts",
  ],
  /** The new-user experience: documented commands, packages, and the UI's appearance. */
  release: [
    "test/package/deb.full.test.ts",
    "test/package/npm.full.test.ts",
    "test/package/workflow.full.test.ts",
    "test/readme/readme.full.test.ts",
    "test/ui/page/looks.full.test.ts",
  ],
  /** IPsec, WireGuard, VLANs, ipvlan and AppArmor. Run in a VM if the host kernel is missing a feature. */
  kernel: [
    "test/e2e/encrypted-guard.test.ts",
    "test/facts/all-features.test.ts",
    "test/facts/host-vlan.test.ts",
    "test/kernel/linux/ipsec.test.ts",
    "test/kernel/linux/link-kinds.test.ts",
    "test/kernel/linux/wireguard.test.ts",
    "test/reconciler/encrypted-overlay.test.ts",
    "test/runtime/apparmor.test.ts",
  ],
};
