import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import path from "node:path";
import { needsKernel } from "../../../support/needs-kernel.ts";
import { npmEnvironment } from "../../../support/npm-environment.ts";
import { newestDocker } from "../../../support/peers/docker-releases.ts";
import { cacheDir, cachedDir } from "../../../support/vm/cached-dir.ts";
import { runDockerTests } from "./docker-fixture.ts";

needsKernel("vxlan", "nftables bridge");

/** Installed on demand rather than as a dependency, because it pulls in over a hundred packages. */
const testcontainers = "testcontainers@11";

const program = `
const { GenericContainer } = require("testcontainers");
new GenericContainer("box").withNetworkMode("app").withCommand(["httpd", "-f", "-h", "/etc"]).withExposedPorts(80).start().then(async (web) => {
  console.log(await (await fetch("http://" + web.getHost() + ":" + web.getMappedPort(80) + "/passwd")).text());
  await web.stop();
});`;

runDockerTests(newestDocker, {
  async "Testcontainers for Node gets a mapped port and connects"({ sh, createNetwork }) {
    const dir = cachedDir(path.join(cacheDir(), testcontainers), (empty) =>
      execFileSync(
        "npm",
        ["install", "--prefix", empty, "--ignore-scripts", "--loglevel=error", testcontainers],
        { env: npmEnvironment },
      ),
    );
    await createNetwork("app");
    // Disable the Ryuk cleanup container, whose image would have to be pulled from the internet.
    const page = await sh(
      `cd '${dir}'; TESTCONTAINERS_RYUK_DISABLED=true '${process.execPath}' -e '${program}'`,
    );
    assert.match(page, /^root:/);
  },
});
