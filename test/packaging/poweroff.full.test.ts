import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../e2e/until.ts";
import { withLaptop } from "./laptop.ts";

/** Holds the shutdown once every service has stopped, just before systemd signals the remaining processes. */
const holdPoweroff = `
  printf '[Unit]\\nDefaultDependencies=no\\nAfter=shutdown.target\\nBefore=final.target
  [Service]\\nType=oneshot\\nExecStart=touch /held\\nExecStart=tail -f /dev/null
  [Install]\\nWantedBy=final.target\\n' > /etc/systemd/system/hold.service
  systemctl enable hold`;

const startContainers = `
  mkdir /data && echo {} > /etc/weft.json
  echo 'WEFT_OPTIONS=--root /var/lib/other --config /etc/weft.json' > /etc/default/weft
  systemctl restart weft
  weft run -d --restart always --stop-timeout 1 --rootfs / sleep 1d
  weft run -d --stop-signal SIGUSR1 -v /data:/data --rootfs / \\
    sh -c 'trap "touch /data/saved; exit" USR1; touch /data/ready; sleep 1d & wait'`;

test("powering off stops containers gracefully, whether the daemon is stopped, failing or running", () =>
  withLaptop(
    async ({ hosts }) => {
      for (const [{ run }, prepare] of [
        [hosts.a, "systemctl stop weft && systemctl restart weft-shutdown"],
        [hosts.b, "echo invalid > /etc/weft.json && systemctl kill --kill-who main --signal KILL weft"],
        [hosts.c, "systemctl is-active weft"],
      ] as const) {
        run(holdPoweroff + startContainers);
        await until("the signal handler is installed", () => run("ls /data") === "ready\n");
        run(prepare);
        assert.match(run("pidof sleep"), /^\d+ \d+$/m, prepare);

        run("systemctl start --no-block poweroff.target");
        await until("all services have stopped", () => run("ls /").includes("held"));
        assert.equal(run("pidof sleep || ls /data"), "ready\nsaved\n", prepare);
        assert.equal(run("systemctl show --value -p Result weft-shutdown"), "success\n", prepare);
      }
    },
    { isInstalled: true },
  ));
