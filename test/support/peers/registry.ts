import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { archiveOf, type CraftedImage } from "../../containers/images/crafted-image.ts";
import { type RunningProgram, runProgram, startServer } from "./programs.ts";

/** The only credentials that {@link TestRegistry} accepts. */
export const registryCreds = { user: "ann", password: "secret" } as const;
/** The credentials in htpasswd(1) format, hashed with bcrypt at minimum cost. */
const passwords = "ann:$2b$04$PDT8e3sK9takDLUO02avu.o9j6sk0hf91tek4OYRrdCpDS3CyAn2e\n";
/** The password after {@link TestRegistry.rotatePassword}. */
export const rotatedPassword = "rotated";
const rotatedPasswords = "ann:$2b$04$sXFhYlAtnqM9lurX2Y/3EemOWNaCOjfMCXFOntIDoHz/.MZlshyB6\n";

/** Writes a self-signed server certificate for `address` to `NAME.crt` and its key to `NAME.key`. */
export function makeCertificate(dir: string, name: string, address: string): void {
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", `${name}.key`];
  const names = ["-subj", `/CN=${name}`, "-addext", `subjectAltName=IP:${address}`];
  execFileSync("openssl", ["req", "-x509", ...key, ...names, "-out", `${name}.crt`], {
    cwd: dir,
    stdio: "pipe",
  });
}

/** Runs Debian's docker-registry with TLS and basic authentication. */
export class TestRegistry {
  readonly dir = mkdtempSync(join(tmpdir(), "weft-registry-"));
  /** The registry's address, as host:port. */
  readonly host: string;
  readonly #netns: string;
  #server: RunningProgram | undefined;

  constructor(netns: string, address: string) {
    this.#netns = netns;
    this.host = `${address}:5000`;
    makeCertificate(this.dir, "registry", address);
  }

  async start(): Promise<void> {
    const at = (name: string) => join(this.dir, name);
    writeFileSync(at("passwords"), passwords);
    const config = {
      version: "0.1",
      log: { accesslog: { disabled: true } },
      storage: { filesystem: { rootdirectory: at("data") } },
      auth: { htpasswd: { realm: "test", path: at("passwords") } },
      http: { addr: this.host, tls: { certificate: at("registry.crt"), key: at("registry.key") } },
    };
    writeFileSync(at("config.yaml"), JSON.stringify(config));
    this.#server = await startServer(
      this.#netns,
      "docker-registry",
      ["serve", at("config.yaml")],
      "listening on",
    );
  }

  /** Makes the original password expire. The registry rereads the file when it changes. */
  rotatePassword(): void {
    writeFileSync(join(this.dir, "passwords"), rotatedPasswords);
  }

  /** Installs the registry's CA for skopeo, Docker and Podman on the host whose `/` is at `root`. */
  trustOn(root: string): void {
    const dir = join(root, "etc/docker/certs.d", this.host);
    mkdirSync(dir, { recursive: true });
    writeFileSync(join(dir, "ca.crt"), readFileSync(join(this.dir, "registry.crt")));
  }

  /** Pushes an image under a name such as `app:1` and returns its full reference. */
  async push(name: string, image: CraftedImage): Promise<string> {
    const archive = join(this.dir, "image.tar");
    writeFileSync(archive, archiveOf(image));
    const access = [
      "--dest-tls-verify=false",
      "--dest-creds",
      `${registryCreds.user}:${registryCreds.password}`,
    ];
    const args = ["copy", "--quiet", ...access, `oci-archive:${archive}`, `docker://${this.host}/${name}`];
    await runProgram(this.#netns, "skopeo", args, { timeoutMs: 120_000 });
    return `${this.host}/${name}`;
  }

  async stop(): Promise<void> {
    await this.#server?.stop();
    rmSync(this.dir, { recursive: true });
  }
}
