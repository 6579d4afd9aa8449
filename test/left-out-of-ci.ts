const download = "it needs Kubernetes, which is a download of more than a gigabyte";
const olderEngine = "CI runs the same tests with the newest version of the engine";
const emulatedCluster =
  "it needs a guest to itself for many minutes, and misses its time limits there if the machine is busy";

/**
 * The test files that CI does not run, each with the reason. CI runs all other files, also new ones. Its long tests should take about
 * half an hour on two cores. `npm run test:full` runs these files too.
 */
export const leftOutOfCi: Readonly<Record<string, string>> = {
  "test/cluster/docker/bookworm.full.test.ts": olderEngine,
  "test/cluster/docker/bookworm-services.full.test.ts": olderEngine,
  "test/cluster/docker/ipvlan.full.test.ts": emulatedCluster,
  "test/cluster/docker/testcontainers.full.test.ts":
    "it installs npm packages that weft's lock file does not pin",
  "test/cluster/docker/trixie.full.test.ts": olderEngine,
  "test/cluster/docker/trixie-services.full.test.ts": olderEngine,
  "test/cluster/encrypted.full.test.ts": emulatedCluster,
  "test/cluster/kubernetes.full.test.ts": download,
  "test/cluster/podman4-services.full.test.ts": olderEngine,
  "test/cluster/upgrade.full.test.ts": "it needs git's history, which a clone for CI may lack",
  "test/cluster/wireguard.full.test.ts": emulatedCluster,
  "test/e2e/underlay/ipvlan.test.ts":
    "it takes four minutes in the guest, and shorter tests there cover the driver",
  "test/e2e/underlay/many-on-vlan.test.ts":
    "it takes three minutes in the guest, and many.full.test.ts does the same without a VLAN",
  "test/vm/guest.full.test.ts": "it boots five guests to test the tests' own runner",
};
