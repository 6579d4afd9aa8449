import assert from "node:assert/strict";
import { join } from "node:path";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../test/containers/runtime/busybox-root.ts";
import { addDocker, removeDocker, shell } from "../test/e2e/cluster/engines.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import { until } from "../test/e2e/until.ts";
import { DockerApi } from "../test/support/peers/docker-api.ts";
import type { Comparison } from "./peers/compare.ts";
import { Samples } from "./peers/row.ts";

export const dockerNetworksPart = "docker-networks";

/** The networks to compare, as [table column, network name]: weft's and a native Docker bridge. */
const networks = [
  ["weft", "app"],
  ["dockerd", "own"],
] as const;

/**
 * Docker takes a container's default gateway from the network whose name sorts first, and moving the gateway
 * is slow. These initial networks sort before and after both compared networks, so both do the same work.
 */
const initialNetworks = { keepsGateway: "aaa", movesGateway: "zzz" } as const;

/** Compares the latency of Docker container operations on weft networks and native networks. */
export async function dockerNetworks(rounds: number): Promise<Comparison> {
  const lab = new TestLab();
  try {
    await lab.ok("up", "--nodes", "1", "--no-cluster");
    const [found] = lab.nodes;
    assert.ok(found !== undefined);
    const node = new TestNode(lab, found);
    makeBusyboxRoot(join(lab.dir, "nodes", node.name));
    await addDocker(lab, node);
    await node.ok("network", "create", "app");
    for (const name of ["own", ...Object.values(initialNetworks)])
      await shell(lab, node, `docker network create ${name}`);
    await until("Docker lists the weft network", async () =>
      (await shell(lab, node, "docker network ls")).includes(" app "),
    );
    const version = await shell(lab, node, "docker version --format '{{.Server.Version}}'");
    const api = new DockerApi(`/proc/${node.pid}/root/run/docker.sock`);
    const rows = await measure(api, rounds * 4);
    api.close();
    await removeDocker(lab, node);
    return {
      versions: { weft: await node.ok("version", "--format", "{{.Client.Version}}"), dockerd: version },
      rows,
    };
  } finally {
    await lab.remove();
  }
}

async function measure(api: DockerApi, rounds: number) {
  const started = new Samples("start a Docker container", "ms");
  const published = new Samples("start one with a published port", "ms");
  const stopped = new Samples("remove a running container", "ms");
  const connected = new Samples("connect a running container to another network", "ms");
  const disconnected = new Samples("disconnect it", "ms");
  const moved = new Samples("connect one and move its default gateway", "ms");
  const create = (network: string, ports: readonly string[] = []) =>
    api.post<{ readonly Id: string }>("/containers/create", {
      Image: "box",
      Cmd: ["sleep", "100000"],
      ExposedPorts: Object.fromEntries(ports.map((port) => [port, {}])),
      HostConfig: {
        NetworkMode: network,
        PortBindings: Object.fromEntries(ports.map((port) => [port, [{}]])),
      },
    });
  const { Id: keeping } = await create(initialNetworks.keepsGateway);
  const { Id: moving } = await create(initialNetworks.movesGateway);
  for (const id of [keeping, moving]) await api.post(`/containers/${id}/start`);
  for (let round = 0; round <= rounds; round++)
    for (const [who, network] of round % 2 === 0 ? networks : networks.toReversed()) {
      const { Id } = await create(network);
      const { Id: open } = await create(network, ["80/tcp"]);
      const steps: readonly [Samples | undefined, () => Promise<unknown>][] = [
        [started, () => api.post(`/containers/${Id}/start`)],
        [stopped, () => api.delete(`/containers/${Id}?force=true`)],
        [published, () => api.post(`/containers/${open}/start`)],
        [undefined, () => api.delete(`/containers/${open}?force=true`)],
        [connected, () => api.post(`/networks/${network}/connect`, { Container: keeping })],
        [disconnected, () => api.post(`/networks/${network}/disconnect`, { Container: keeping })],
        [moved, () => api.post(`/networks/${network}/connect`, { Container: moving })],
        [undefined, () => api.post(`/networks/${network}/disconnect`, { Container: moving })],
      ];
      for (const [samples, step] of steps) {
        const start = performance.now();
        await step();
        if (round > 0) samples?.add(who, performance.now() - start);
      }
    }
  return [started, published, stopped, connected, disconnected, moved].map((samples) => samples.row());
}
