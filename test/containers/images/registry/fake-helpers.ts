import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { readOrEmpty } from "../../../../src/core/index.ts";
import { temporaryDir } from "../../../core/store/temporary-dir.ts";

/** Returns a script that responds to `get` with these credentials. */
export function respond(Username: string, Secret: string): string {
  return `echo '${JSON.stringify({ ServerURL: "other.example", Username, Secret })}'`;
}

export const respondNotFound = "echo credentials not found in native keychain; exit 1";

/** A home directory with credential helpers that are shell scripts and record their calls. */
export class FakeHelpers {
  readonly env: { readonly HOME: string; readonly PATH: string; readonly XDG_RUNTIME_DIR: string };
  readonly #test: TestContext;

  constructor(t: TestContext) {
    const HOME = temporaryDir(t);
    this.#test = t;
    this.env = { HOME, PATH: `${HOME}:/usr/bin:/bin`, XDG_RUNTIME_DIR: HOME };
  }

  /** Makes the helpers available to daemon code until the test ends. */
  onProcessPath(): this {
    const { PATH } = process.env;
    process.env.PATH = `${this.env.HOME}:${PATH}`;
    this.#test.after(() => void Object.assign(process.env, { PATH }));
    return this;
  }

  /** Installs `docker-credential-NAME`. */
  add(name: string, script: string): void {
    const { HOME } = this.env;
    const text = `#!/bin/sh\necho "${name} $* $(cat)" >> ${HOME}/calls\n${script}\n`;
    writeFileSync(join(HOME, `docker-credential-${name}`), text, { mode: 0o755 });
  }

  writeDockerConfig(config: object): void {
    mkdirSync(join(this.env.HOME, ".docker"), { recursive: true });
    writeFileSync(join(this.env.HOME, ".docker/config.json"), JSON.stringify(config));
  }

  /** Returns each call as `NAME ACTION INPUT`. */
  calls(): string[] {
    return readOrEmpty(join(this.env.HOME, "calls")).split("\n").filter(Boolean);
  }
}
