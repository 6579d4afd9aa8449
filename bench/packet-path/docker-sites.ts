import { withNetns } from "../../test/support/netns-fixture.ts";
import type { ContainerOptions } from "../../test/support/peers/docker-engine.ts";
import { type Dockerd, withDockerd } from "../../test/support/peers/dockerd.ts";
import { formSwarm } from "../overlay/docker-hosts.ts";
import {
  directPath,
  hostPath,
  type Peer,
  ports,
  publishedPath,
  singleHostSite,
  type WithSite,
  wireSecondHost,
  wireUplink,
} from "./site.ts";

export const dockerHost: WithSite = (work) =>
  withNetns(2, ([host, external]) => {
    wireUplink(host, external);
    return withDockerd(host.path, {}, async (dockerd) =>
      work(singleHostSite(host, external, await publishServer(dockerd))),
    );
  });

/** A two-node swarm. It has no service, because Swarm's load balancer needs a kernel with IPVS. */
export const dockerCluster: WithSite = (work) =>
  withNetns(3, ([first, second, external]) => {
    wireUplink(first, external);
    wireSecondHost(first, second);
    return withDockerd(first.path, {}, (manager) =>
      withDockerd(second.path, {}, async (worker) => {
        await formSwarm(manager, [worker], 1);
        await manager.engine.api.post("/networks/create", {
          Name: "wide",
          Driver: "overlay",
          Attachable: true,
        });
        const server = await publishServer(manager);
        const paths = {
          "Published port, cluster node": publishedPath(external, server),
          Bridge: directPath(await run(manager, "client", "app"), server),
          Overlay: directPath(await run(manager, "near", "wide"), await run(worker, "far", "wide")),
          "Host to host": hostPath(first, second),
        };
        // Docker keeps each overlay network's bridge in a separate namespace.
        await work({
          paths,
          bridgeNamespaces: [first.path, second.path, ...manager.namespaces(), ...worker.namespaces()],
        });
      }),
    );
  });

/** Creates the bridge network `app`, with a container that publishes a port. */
async function publishServer(dockerd: Dockerd): Promise<Peer> {
  await dockerd.engine.createNetwork({ name: "app" });
  const hostPort = String(ports.published);
  return run(dockerd, "server", "app", {
    [`${ports.target}/tcp`]: hostPort,
    [`${ports.target}/udp`]: hostPort,
  });
}

async function run(
  dockerd: Dockerd,
  name: string,
  network: string,
  published: ContainerOptions["ports"] = {},
): Promise<Peer> {
  const container = await dockerd.engine.run({ name, network, ports: published });
  return {
    netns: await dockerd.netnsOf(container),
    address: await dockerd.engine.address(container, network),
  };
}
