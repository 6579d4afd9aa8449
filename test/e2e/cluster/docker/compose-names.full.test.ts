import assert from "node:assert/strict";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { dockerCompose } from "../../../support/peers/conda.ts";
import { newestDocker } from "../../../support/peers/docker-releases.ts";
import { addDocker } from "../engines.ts";
import { runDockerTests } from "./docker-fixture.ts";

needsKernel("vxlan", "nftables bridge");

const service = (networks: readonly string[], script: string) => ({
  image: "box",
  stop_signal: "KILL",
  networks,
  command: ["sh", "-c", script],
});
const server = (network: string, text: string) => service([network], `echo ${text} > /index.html; httpd -f`);

/** Returns a script that starts a project on the external network `app`. */
function up(project: string, services: object): string {
  const file = JSON.stringify({ services, networks: { app: { external: true } } });
  return `echo '${file}' | '${dockerCompose()}' -p ${project} -f - up --detach`;
}

runDockerTests(newestDocker, {
  async "a Compose project resolves its own services first"({
    lab,
    nodes: [one, two],
    sh,
    createNetwork,
    eventually,
  }) {
    await createNetwork("app", "-d", "overlay", "--ipv6");
    await addDocker(lab, two);
    const foreign = server("app", "foreign");
    await sh(up("shop", { db: foreign, cache: foreign, api: foreign }), two);
    await sh(up("blog", { db: foreign }));
    const web = { ...service(["default", "app"], "wget -qO- db; sleep 100000"), depends_on: ["db"] };
    await sh(up("shop", { db: server("default", "own"), cache: server("app", "own"), web }));
    const get = (name: string) => `docker exec shop-web-1 wget -qO- ${name}`;

    await eventually("docker logs shop-web-1", /^own$/); // the very first query
    for (const name of ["api", "blog-db-1"]) await eventually(get(name), /^foreign$/);
    for (const name of ["db", "cache", "shop-db-1"])
      assert.equal(
        await sh(`docker exec shop-web-1 sh -c 'for i in $(seq 10); do wget -qO- ${name}; done' | uniq`),
        "own",
      );

    await one.ok("trace", "web", "api:80");
    await one.ok("trace", "web", "db:80");
    assert.match(await one.fails("trace", "cache", "api:80"), /multiple Compose projects/);
    assert.match((await one.weft("exec", "shop-web-1", "id")).stderr, /Use docker exec instead/);

    await sh("docker stop shop-db-1 shop-cache-1");
    for (const name of ["db", "cache"]) await eventually(get(name), /bad address/);
    await sh("docker start shop-db-1");
    await eventually(get("db"), /^own$/);
  },
});
