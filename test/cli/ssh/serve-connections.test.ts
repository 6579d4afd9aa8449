import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import http2 from "node:http2";
import { test } from "node:test";
import { WeftClient } from "../../../src/api/client/index.ts";
import { connectionOver, greeting, socketRoute } from "../../../src/cli/ssh/protocol.ts";
import { groupIds, withBothSockets } from "../../api/http/read-only/read-only-fixture.ts";

test("connects a member of the read-only group to the read-only socket", () =>
  withBothSockets({}, async ({ fullSocket }) => {
    const module = new URL("../../../src/cli/ssh/serve-connections.ts", import.meta.url);
    const program = `
      import { serveConnections } from ${JSON.stringify(module.href)};
      process.setgroups([${groupIds.readOnly}]); process.setgid(65534); process.setuid(65534);
      await serveConnections(${JSON.stringify(fullSocket)}, process.stdin, process.stdout);`;
    using child = spawn(process.execPath, ["--input-type=module", "-e", program], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    while (child.stdout.read(Buffer.byteLength(greeting)) === null) await once(child.stdout, "readable");
    const session = http2.connect("http://weft", {
      createConnection: () => connectionOver(child.stdout, child.stdin),
    });
    const connect = async () => {
      const stream = session.request({ ":method": "POST", ":path": socketRoute });
      const [headers] = await once(stream, "response");
      assert.equal(headers[":status"], 200);
      return stream;
    };
    const client = new WeftClient({ name: "remote", connect });
    await assert.rejects(client.removeSecret("key"), { code: "READ_ONLY" }).finally(() => session.destroy());
  }));
