import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { withDir } from "../../api/http-fixture.ts";
import { weftProgram } from "../weft-program.ts";

/** A fake `ssh` binary that runs the remote command locally. */
export interface FakeSsh {
  /** Temporary directory used as HOME. */
  readonly dir: string;
  /** Environment that puts the fake on PATH. */
  readonly env: { readonly PATH: string; readonly HOME: string };
  /** Returns the PID and arguments of each ssh invocation, except for `ssh -G`. */
  readonly logins: () => readonly { readonly pid: number; readonly args: string }[];
  /** Puts a shell script on the PATH. */
  readonly addProgram: (name: string, script: string) => void;
}

/** Runs `work` with a fake ssh binary, which runs the shell snippet `before` on each invocation. */
export function withFakeSsh(before: string, work: (ssh: FakeSsh) => Promise<void>): Promise<void> {
  return withDir(async (dir) => {
    const [bin, log] = [path.join(dir, "bin"), path.join(dir, "logins")];
    mkdirSync(bin);
    const addProgram = (name: string, script: string) =>
      writeFileSync(path.join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    addProgram(
      "ssh",
      `[ "$1" = -G ] || printf '%s\\n' "$$ $*" >> ${log}
      ${before}
      [ "$1" = -G ] && exit
      for command; do :; done
      exec sh -c "exec $command"`,
    );
    addProgram("weft", `exec ${process.execPath} -- ${weftProgram} "$@"`);
    const logins = () =>
      (existsSync(log) ? readFileSync(log, "utf8").trimEnd().split("\n") : []).map((line) => ({
        pid: Number.parseInt(line, 10),
        args: line.replace(/^\d+ /, ""),
      }));
    await work({ dir, env: { PATH: `${bin}:/usr/bin:/bin`, HOME: dir }, logins, addProgram });
  });
}
