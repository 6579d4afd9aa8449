// Fails over between three managers with real ssh, sshd and daemons.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { until } from "../e2e/until.ts";
import { withLaptop } from "./laptop.ts";

test("a context reaches another manager while its host is down", (t) =>
  withLaptop(
    async ({ run, dir, hosts: { b } }) => {
      const timed = async (what: string, command: string) => {
        const startedAt = performance.now();
        const printed = await run(command);
        t.diagnostic(`${what}: ${Math.round(performance.now() - startedAt)} ms`);
        return printed;
      };
      const self = "node ls --format '{{.Hostname}} {{.Self}}' | sed -n 's/ true$//p'";
      /** Makes the next command start with the context's host, which ends a fallback. */
      const rewind = () => run("cp learned.json .config/weft/contexts.json");

      await run("weft node add root@a --init && weft node add admin@b --manager");
      await run("weft -H ssh://root@a node add root@c --manager"); // the context doesn't see this
      const tolerance = () => run("weft cluster inspect --format '{{.Quorum.FaultTolerance}}'");
      await until("the cluster tolerates a failure", async () => (await tolerance()) === "1\n");
      await run("cp .config/weft/contexts.json learned.json");

      // A prompt may take longer than every time limit.
      writeFileSync(path.join(dir, "bin/slow-user"), "#!/bin/sh\nsleep 6; echo secret\n", { mode: 0o755 });
      await run("ssh-keygen -qp -f key -P '' -N secret");
      assert.equal((await run(`SSH_ASKPASS=slow-user SSH_ASKPASS_REQUIRE=force weft ${self}`)).trim(), "a");
      await run("ssh-keygen -qp -f key -P secret -N ''");

      await run("weft node ls"); // leaves a shared connection, which is about to go silent
      await run("ssh -o ControlMaster=yes -o ControlPersist=60 -S shared root@a true >/dev/null 2>&1");
      // The permanent neighbor entry keeps ARP from reporting the failure.
      await run("ip neigh change 192.0.2.1 dev switch nud permanent && ip link set to-a nomaster");
      assert.match(
        await timed("first command with a dropping packets", `weft ${self}`),
        /^weft: using manager ssh:\/\/admin@b\?sudo, skipping ssh:\/\/root@a \(.*timed out\)\s+b\s+$/,
      );
      assert.match(await timed("next command", `weft ${self}`), /instead of ssh:\/\/root@a\s+b\s+$/);

      await rewind();
      await run(`printf 'Host a\\n  ControlPath ${dir}/shared\\n' >> ssh_config`);
      assert.match(await timed("with a shared connection to a", `weft ${self}`), /no response.*\s+b\s+$/);
      await run("ssh -O exit root@a");

      await rewind();
      b.run("systemctl stop weft");
      assert.match(
        await timed("with b's daemon stopped as well", `weft ${self}`),
        /^weft: using manager ssh:\/\/root@192\.0\.2\.3, skipping .*cannot reach the daemon.*\s+c\s+$/,
      );
    },
    { isInstalled: true },
  ));
