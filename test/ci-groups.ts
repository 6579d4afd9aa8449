/**
 * Groups of slow tests that CI runs after `npm test`. CI must finish within 30 minutes on two cores, so each
 * group has only the broadest tests for its area. The rest run nightly with `npm run test:full`.
 */
export const ciGroups: Readonly<Record<string, readonly string[]>> = {
  /** Multi-node tests in a lab. */
  cluster: [
    "test/e2e/cluster/database/runtime.full.test.ts",
    "test/e2e/cluster/examples.full.test.ts",
    "test/e2e/cluster/expose.full.test.ts",
    "test/e2e/cluster/faults.full.test.ts",
    "test/e2e/cluster/lifecycle.full.test.ts",
    "test/e2e/cluster/macvlan.full.test.ts",
    "test/e2e/cluster/managers.full.test.ts",
    "test/e2e/cluster/mesh.full.test.ts",
    "test/e2e/cluster/names.full.test.ts",
    "test/cluster/plugins/plugins.full.test.ts",
    "test/e2e/cluster/policy/random.full.test.ts",
    "test/e2e/cluster/service-removal.full.test.ts",
    "test/e2e/cluster/services.full.test.ts",
    "test/e2e/cluster/stack.full.test.ts",
    "test/e2e/cluster/traffic.full.test.ts",
    "test/e2e/cluster/tunnel-guard.full.test.ts",
    "test/cluster/gossip/serf/serf.full.test.ts",
    "test/core/store/etcd-store.full.test.ts",
    "test/cli/ui/page/lab.full.test.ts",
  ],
  /** Integration with the latest Docker and Podman. */
  engines: [
    "test/e2e/cluster/docker/forky-services.full.test.ts",
    "test/e2e/cluster/docker/forky.full.test.ts",
    "test/e2e/cluster/podman.full.test.ts",
    "test/e2e/cluster/podman5-services.full.test.ts",
    "test/e2e/daemon/cni.full.test.ts",
    "test/e2e/daemon/confinement.full.test.ts",
    "test/e2e/other-firewalls.full.test.ts",
  ],
  /** Single-host end-to-end and security tests. */
  host: [
    "test/e2e/daemon/attacks-files.full.test.ts",
    "test/e2e/daemon/attacks-net-admin.full.test.ts",
    "test/e2e/daemon/attacks-runtime.full.test.ts",
    "test/e2e/daemon/container-lifecycle.full.test.ts",
    "test/e2e/daemon/doctor.full.test.ts",
    "test/e2e/daemon/images.full.test.ts",
    "test/e2e/daemon/invalid-requests.full.test.ts",
    "test/e2e/etcd-guard.full.test.ts",
    "test/e2e/dns-forwarding.full.test.ts",
    "test/e2e/isolation.full.test.ts",
    "test/e2e/lan-overlay.full.test.ts",
    "test/e2e/service-discovery.full.test.ts",
    "test/e2e/nat.full.test.ts",
    "test/e2e/overlay.full.test.ts",
    "test/e2e/policy/lifecycle.full.test.ts",
    "test/e2e/policy/overlay.full.test.ts",
    "test/e2e/restart.full.test.ts",
    "test/e2e/taken-ports.full.test.ts",
    "test/e2e/tunnel-guard.full.test.ts",
  ],
  /** The new-user experience: documented commands, packages, and the UI's appearance. */
  release: [
    "test/packaging/deb.full.test.ts",
    "test/packaging/npm.full.test.ts",
    "test/packaging/workflow.full.test.ts",
    "test/docs/quick-start.full.test.ts",
    "test/docs/guides.full.test.ts",
    "test/cli/ui/page/appearance.full.test.ts",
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
