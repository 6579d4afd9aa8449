import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { parsePrefix } from "../../../src/core/index.ts";
import { findClashes } from "../../../src/services/index.ts";
import { engineTest } from "../../engines/engine-fixture.ts";

const compose = { "com.docker.compose.project": "shop" };
const container = (name: string, IP: string, PublicPort: number, Labels: object) => ({
  Names: [`/${name}`],
  Labels,
  Ports: [{ IP, PublicPort, Type: "tcp" }, { Type: "tcp" }],
});
const responses: Readonly<Record<string, object>> = {
  "/networks": [
    { Name: "shop_default", Driver: "bridge", Labels: compose },
    { Name: "mirrored", Driver: "weft", Labels: null },
  ],
  "/containers/json": [
    container("shop-web-1", "0.0.0.0", 80, compose),
    container("private", "127.0.0.2", 81, {}),
    container("app_web.1", "0.0.0.0", 82, { "weft.task": "1", "weft.stack": "app" }),
    container("blog_web.1", "0.0.0.0", 83, { "weft.task": "2", "weft.stack": "blog" }),
  ],
};

engineTest("reports the networks and ports that are in a stack's way", async (fixture) => {
  const dockerSocket = join(fixture.root, "docker.sock");
  const docker = createServer(({ url = "" }, response) => response.end(JSON.stringify(responses[url])));
  await once(docker.listen(dockerSocket), "listening");
  await fixture.createNetwork("Local", { IPAM: { Config: [{ Subnet: "10.77.0.0/24" }] } });
  const engines = { dockerSocket, podmanSocket: join(fixture.root, "none"), isAdded: () => true };
  const port = (hostPort: number, on?: string) => ({ protocol: "tcp", hostPort, port: 80, on }) as const;

  const clashes = await findClashes(
    { controller: fixture.controller, registry: fixture.containers.registry, engines },
    {
      stack: "app",
      networks: [
        ...["shop_default", "mirrored", "local"].map((name) => ({ name, subnets: [] })),
        { name: "wide", subnets: [parsePrefix("10.77.0.0/16")] },
      ],
      ports: [port(80), port(81), port(81, "127.0.0.1"), port(82), port(83), port(84)],
    },
  ).finally(() => docker.close().closeAllConnections());
  assert.deepEqual(
    clashes.map(({ kind, at, holder, project }) => [kind, at, holder, project?.name ?? []].flat().join(" ")),
    [
      "name 2 weft",
      "subnet 3 network Local",
      "name 0 Docker shop",
      "port 0 container shop-web-1 shop",
      "port 1 container private",
      "task 4 task blog_web.1",
    ],
  );
});
