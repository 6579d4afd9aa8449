// A relative bind mount refers to the machine that runs the deploy, but tasks can run on any node. Small
// read-only sources are uploaded as configs. The rest stay where they are, and the managers pin the service
// to that node (services/manager/project-files.ts).

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { bundleLabel, type FileBundle, type SecretCreate, type ServiceSpecInput } from "../../api/index.ts";
import type { MountInput } from "../options/mounts.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { StackContext } from "./declarations.ts";
import { localPathOf, parseProjectPath } from "./project-path.ts";
import { type BundleResult, readBundle } from "./read-bundle.ts";
import { serviceName } from "./service-name.ts";

/** Replaces the services' relative bind mounts, and returns the configs to deploy with them. */
export function resolveRelativeMounts(
  specs: readonly ServiceSpecInput[],
  file: ComposeValue,
  { stack, isRemote }: StackContext,
): { readonly services: ServiceSpecInput[]; readonly configs: readonly SecretCreate[] } {
  const bundles = bundlesOf(specs.flatMap(mountsIn));
  const configs = new Map<string, SecretCreate>();
  const declared = file.get("services")?.entries() ?? [];
  const services = specs.map((spec) => {
    const [, service] = declared.find(([key]) => serviceName(stack, key) === spec.Name) ?? [];
    const Mounts: MountInput[] = [];
    const Configs = [...(spec.Configs ?? [])];
    for (const mount of mountsIn(spec)) {
      const { Source = "", Target } = mount;
      const [local, bundle] = [parseProjectPath(Source), bundles.get(Source)];
      if (local === undefined) Mounts.push(mount);
      else if (bundle?.kind === "bundle") {
        const config = configOf(stack, local.path, bundle.entries);
        configs.set(config.Name, config);
        Configs.push({ Name: config.Name, Target, Bundle: true });
        // Swarm files use this to mount each node's own live copy, such as certificates that get renewed.
        if (isPlaced(service))
          service
            ?.get("volumes")
            ?.warn(
              `./${local.path} is copied on each deploy. To mount the node's own files as Swarm does, use an absolute path`,
            );
      } else if (isRemote)
        rejectRemote(service, Source, local.path, mount.ReadOnly ? bundle?.reason : undefined);
      else if (isPlaced(service)) Mounts.push({ ...mount, Source: localPathOf(Source) });
      else {
        if (mount.ReadOnly && !existsSync(localPathOf(Source)) && mount.CreateSource === undefined)
          service?.get("volumes")?.warn(`./${local.path} does not exist and will be created as a directory`);
        const Project = { Volume: `${stack}.project`, Dir: local.dir };
        Mounts.push({
          ...mount,
          Source: localPathOf(Source),
          CreateSource: mount.CreateSource ?? true,
          Project,
        });
      }
    }
    return {
      ...spec,
      Configs,
      Container: { ...spec.Container, Command: { ...spec.Container?.Command, Mounts } },
    };
  });
  return { services, configs: [...configs.values()] };
}

function mountsIn({ Container }: ServiceSpecInput): readonly MountInput[] {
  return Container?.Command?.Mounts ?? [];
}

/** Decides which read-only relative sources to upload. */
function bundlesOf(mounts: readonly MountInput[]): ReadonlyMap<string, BundleResult> {
  const written = mounts
    .filter(({ ReadOnly }) => !ReadOnly)
    .flatMap(({ Type, Source, Volume }) => (Type === "bind" ? Source : Volume?.Options?.device) ?? [])
    .filter((path) => path.startsWith("/") && path !== "/"); // monitoring agents mount the whole host
  const results = new Map<string, BundleResult>();
  for (const { Source = "", ReadOnly } of mounts) {
    if (!ReadOnly || parseProjectPath(Source) === undefined || results.has(Source)) continue;
    const isShared = written.some((path) => contains(path, Source) || contains(Source, path));
    results.set(
      Source,
      isShared ? { kind: "unsuitable", reason: "a service writes to it" } : readBundle(localPathOf(Source)),
    );
  }
  return results;
}

function contains(dir: string, path: string): boolean {
  return join(path, "/").startsWith(join(dir, "/"));
}

/** The name depends only on the relative path, so new content becomes a new version of the same config. */
function configOf(stack: string, path: string, entries: FileBundle): SecretCreate {
  const readable = basename(path)
    .replace(/[^\w.-]/g, "-")
    .slice(0, 40);
  const digest = createHash("sha256").update(path).digest("hex").slice(0, 8);
  const Data = Buffer.from(JSON.stringify(entries)).toString("base64");
  return { Name: `${stack}_${readable}-${digest}`, Labels: { [bundleLabel]: path }, Data };
}

/** Whether the file chooses the service's nodes. The constraints derived from `platform` don't count. */
function isPlaced(service: ComposeValue | undefined): boolean {
  const deploy = service?.get("deploy");
  const constraints = deploy?.get("placement")?.get("constraints")?.items() ?? [];
  return constraints.length > 0 || deploy?.get("mode")?.text().startsWith("global") === true;
}

function rejectRemote(
  service: ComposeValue | undefined,
  source: string,
  path: string,
  reason = "it is writable. Add :ro to upload a copy",
): void {
  const sourceOf = (item: ComposeValue) =>
    item.form === "mapping" ? item.get("source")?.text() : item.text().split(":")[0];
  const item = service
    ?.get("volumes")
    ?.items()
    .find((one) => sourceOf(one) === source);
  (item ?? service)?.reject(
    `cannot use local path ./${path} with a remote daemon because ${reason}. For data, use a named volume, or an absolute path with a node.hostname constraint`,
  );
}
