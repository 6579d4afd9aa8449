import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { PassThrough, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { WeftClient } from "../../../src/api/client/index.ts";
import { parseSshAddress } from "../../../src/cli/ssh/ssh-address.ts";
import { connectCommand, SshConnection } from "../../../src/cli/ssh/ssh-connection.ts";
import { SshProcess } from "../../../src/cli/ssh/ssh-process.ts";
import { fakeService, sampleNetwork } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { until } from "../../e2e/until.ts";
import { weftAt } from "../cli-fixture.ts";
import { withFakeSsh } from "./fake-ssh.ts";

/** Runs `work` with a fake SSH connection to `socket`. The remote shell prints a login banner. */
function withConnection(
  socket: string | undefined,
  work: (connection: SshConnection, socket: string, ssh: SshProcess) => Promise<void>,
) {
  return withFakeSsh("echo Welcome; printf 'no line end'", async ({ env, dir, logins }) => {
    const socketPath = socket ?? path.join(dir, "socket");
    const address = parseSshAddress(`ssh://me@east${socketPath}`);
    const environment = { env, stderr: new PassThrough(), terminals: () => ({ stderr: false }) };
    const ssh = new SshProcess(address, connectCommand(address), environment);
    try {
      await work(new SshConnection(ssh), socketPath, ssh);
    } finally {
      ssh.close();
      await ssh.ended;
    }
    assert.equal(logins().length, 1);
  });
}

test("multiplexes concurrent requests and file uploads over one SSH session", () => {
  const { service, calls } = fakeService();
  return withServer(service, ({ socketPath }) =>
    withConnection(socketPath, async (connection) => {
      const client = new WeftClient({ name: "east", connect: () => connection.connect() });
      const names = ["a", "b", "c", "d"];
      await Promise.all(names.map((AdvertiseAddr) => client.initCluster({ AdvertiseAddr })));
      assert.deepEqual(calls.map(([, request]) => Object(request).AdvertiseAddr).sort(), names);
      assert.deepEqual(await client.networks(), [sampleNetwork]);

      const content = randomBytes(3_000_000);
      assert.ok(readFileSync(await connection.upload(Readable.from(content))).equals(content));
      const broken = new Readable({ read: () => broken.destroy(new Error("unreadable")) });
      await assert.rejects(connection.upload(broken), /unreadable/);
    }),
  );
});

test("streams multiplexed over SSH behave like independent sockets", () =>
  withConnection(undefined, async (connection, socket, ssh) => {
    await assert.rejects(new WeftClient({ name: "east", connect: () => connection.connect() }).networks(), {
      code: "DAEMON_UNREACHABLE",
      message: /^cannot reach the daemon at ssh:\/\/me@east\/.*On that host, start it with `weft up`$/,
    });
    const server = net.createServer({ allowHalfOpen: true }, (client) => {
      const chunks: Buffer[] = [];
      client.on("error", () => {}); // reset by the test
      client
        .on("data", (chunk: Buffer) => chunks.push(chunk))
        .on("end", () => client.end(Buffer.concat(chunks)));
    });
    await once(server.listen(socket), "listening");
    try {
      const [unread, stream, idle] = [
        await connection.connect(),
        await connection.connect(),
        await connection.connect(),
      ];
      const content = randomBytes(3_000_000); // exceeds the stream window
      await once(unread.end(content), "readable");
      assert.ok((await buffer(stream.end(content))).equals(content));

      const failure = { code: "SSH_FAILED", message: /^lost the SSH connection to me@east/ };
      const reading = assert.rejects(buffer(idle), failure);
      ssh.close();
      await reading;
      await assert.rejects(connection.connect(), failure);
    } finally {
      server.close();
    }
  }));

test("sends a request without waiting for a round trip", () => {
  const { service, calls } = fakeService();
  return withServer(service, ({ socketPath }) =>
    withConnection(socketPath, async (connection, _socket, ssh) => {
      await connection.open();
      ssh.output.pause();
      const client = new WeftClient({ name: "east", connect: () => connection.connect() });
      const response = client.initCluster({ AdvertiseAddr: "a" });
      await until("the request arrives while the client receives nothing", () => calls.length > 0);
      ssh.output.resume();
      await response;
    }),
  );
});

test("reports output that the remote shell adds to the session", () =>
  withFakeSsh(
    String.raw`[ "$1" = -G ] && exit; printf '\nweft-connect 1\nYou have new mail.\n'; exec sleep 600`,
    async ({ env }) => {
      const { stderr } = await weftAt("ssh://east", ["ps"], { env });
      assert.match(stderr, /^weft: invalid data received from east .* shell profile/);
    },
  ));
