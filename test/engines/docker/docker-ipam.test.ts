import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { DockerIpam, type DockerIpamInit } from "../../../src/engines/docker/docker-ipam.ts";
import type { Network } from "../../../src/network/cnm/index.ts";
import { ClusterTime } from "../../cluster/simulation/cluster-time.ts";
import { DaemonLife } from "../../cluster/simulation/daemon-life.ts";

test("reserving a released IP address again starts a fresh one-minute timeout", async () => {
  const time = new ClusterTime();
  const { clock } = new DaemonLife(time);
  const releases: number[] = [];
  const reserveAddress = async () => ({
    address: "10.66.0.2/24",
    release: async () => void releases.push(time.monotonic()),
  });
  // Stub only the parts of the network and daemon that reservations use.
  const network = { id: "app", reserveAddress } as unknown as Network;
  const init: unknown = { clock, signal: new AbortController().signal, onError: assert.ifError };
  const ipam = new DockerIpam(init as DockerIpamInit);

  await ipam.reserve(network, 4, undefined);
  await time.run(30_000);
  await ipam.release(network, parseAddress("10.66.0.2"));
  await ipam.reserve(network, 4, undefined);
  await time.run(120_000);
  assert.deepEqual(releases, [30_000, 90_000]);
});
