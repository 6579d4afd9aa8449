import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { setHostResolvConf, withHost } from "./test-host.ts";

const program = fileURLToPath(new URL("./name-server-program.ts", import.meta.url));

for (const options of ["", "options ndots:2"])
  test(`a wildcard search domain doesn't shadow a container with ${options || "no options"}`, () =>
    withHost(
      async (host) => {
        const network = await host.controller.createNetwork("bridge", "net");
        const db = await host.controller.createSandbox("db", { endpoints: [{ network }] });
        const client = await host.controller.createSandbox("client", { endpoints: [{ network }] });
        const ipv4 = db.endpoints()[0]?.record().addresses[0]?.address.split("/")[0];
        // getent tries IPv6 in every search domain before it tries IPv4.
        const lookUp = async (name: string) =>
          (await host.output(client, "getent", "hosts", name)).split(" ")[0];
        assert.equal(await lookUp("db.wild.test"), "2001:db8::7");
        assert.equal(await lookUp("db"), ipv4);
        assert.equal(await lookUp("db.net"), ipv4);
        assert.equal(await lookUp("mail"), "2001:db8::7");
      },
      {
        prepare: async (host) => {
          setHostResolvConf(host, `nameserver 127.0.0.1\nsearch wild.test\n${options}\n`);
          const server = host.netns.start(process.execPath, [program, "2001:db8::7"], {
            stdio: ["ignore", "pipe", "inherit"],
          });
          await once(server.stdout ?? assert.fail(), "data");
        },
      },
    ));
