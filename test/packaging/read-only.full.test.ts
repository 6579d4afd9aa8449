// A member of weft-readonly uses a cluster that the packages installed, with real ssh, sshd and daemons.

import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../e2e/until.ts";
import { withLaptop } from "./laptop.ts";

test("a read-only user can look but not change, locally, over SSH and after a failover", () =>
  withLaptop(async ({ run, start, hosts }) => {
    await run(
      "weft node add root@a --init && weft node add root@b --manager && weft node add root@c --manager",
    );
    await run("weft service create --name web -e KEY=canary --rootfs / sh -c 'echo hello; sleep 999'");
    assert.match(
      await run("weft -H ssh://guest@a ps", 1),
      /For read-only access, join weft-readonly instead/,
    );
    for (const host of Object.values(hosts)) host.run("usermod -aG weft-readonly guest");
    await run("weft context create look --host ssh://guest@a && weft context use look");

    for (const weft of ["ssh guest@a weft", "weft -H ssh://guest@a", "weft"]) {
      assert.match(await run(`${weft} status || true`), /web/);
      assert.match(await run(`${weft} service logs web`), /hello/);
      assert.doesNotMatch(await run(`${weft} service inspect web`), /canary/);
      for (const command of [
        "service rm web",
        "service scale web=2",
        "service exec web true",
        "port-forward 8080:web:80",
        "trace web web:80",
        "cluster join-token worker",
        "cluster backup --plaintext backup",
        "run -d --rootfs / true",
      ])
        assert.match(
          await run(`! ${weft} ${command}`),
          /^weft: [^\n]*you have read-only access[^\n]*\n$/,
          command,
        );
    }
    const readable = "find /run/weft /var/lib/weft ! -type d '(' -readable -o -writable ')' 2>/dev/null";
    assert.equal(await run(`ssh guest@a "${readable}" || true`), "/run/weft/read.sock\n");

    const ui = start("exec weft ui --no-open");
    await until("the map has a URL", () => /http:\S+/.test(ui.printed()), ui.printed);
    const [url] = /http:\S+/.exec(ui.printed()) ?? [];
    const readMap = `for await (const chunk of (await fetch("${url}snapshot")).body)
      if (Buffer.from(chunk).includes("service:web")) process.exit()`;
    await run(`node --input-type=module -e '${readMap}'`);
    ui.child.kill("SIGTERM");
    await ui.status;

    hosts.a.run("systemctl stop weft");
    assert.match(await run("weft service ls"), /^weft: using manager ssh:\/\/guest@192\.0\.2\.\d.*web/s);
  }));
