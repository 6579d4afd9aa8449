import { isGlobal, type Mount, type ServiceRun, ServiceSpec } from "../../api/index.ts";
import { compact, shortId, stackLabel } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { fillForSlot, referencedLabels } from "../model/placeholders.ts";
import { type ServiceRecord, serviceTable } from "../model/records.ts";
import { loginTable } from "../secrets/index.ts";
import { declaredSlotVolumes } from "../storage/mounts.ts";
import { putService, type ServiceDeps } from "./put-service.ts";

/** Leaves room for the suffix of a one-off job's name, which is limited to 63 characters. */
const maxPrefixLength = 46;

/** Creates the temporary job that runs a command with the settings of `source`. See {@link putService} for errors. */
export function putOneOff(
  transaction: Transaction,
  deps: ServiceDeps,
  source: ServiceRecord,
  request: ServiceRun,
): ServiceRecord {
  const { Name, Labels, Container, Secrets, Configs, Constraints } = source.spec;
  const spec = ServiceSpec.parse({
    Name: `${Name.slice(0, maxPrefixLength)}-run-${shortId(deps.newId())}`,
    Mode: "replicated-job",
    Restart: { Condition: "none" },
    Labels: { ...referencedLabels(source.spec), ...compact({ [stackLabel]: Labels[stackLabel] }) },
    Container: {
      ...Container,
      // A hostname is also a DNS name. The task would resolve it to itself, and receive the service's clients.
      Hostname: "",
      Command: commandOf(source, request),
      Networks: Container.Networks.map(({ Aliases: _, IPv4Address: __, IPv6Address: ___, ...rest }) => rest),
    },
    Secrets,
    Configs,
    Constraints,
    ...((request.AllowMultipleWriters || source.spec.AllowMultipleWriters) && { AllowMultipleWriters: true }),
  });
  const job = { ...putService(transaction, deps, spec), oneOff: { service: Name } };
  serviceTable.put(transaction, job.id, job);
  const logins = loginTable.get(transaction, source.id);
  if (logins !== undefined) loginTable.put(transaction, job.id, logins);
  return job;
}

function commandOf(source: ServiceRecord, { Args, Env, AllowMultipleWriters: _, ...overrides }: ServiceRun) {
  const { Command } = source.spec.Container;
  // The command gets the first replica's storage, including the anonymous volumes that the service's mounts ask for.
  const sourceOf = (mount: Mount) =>
    (isGlobal(source.spec) ? undefined : declaredSlotVolumes(source, 1, [mount])[0]) ??
    fillForSlot(mount.Source, source, 1);
  const variables = new Map([...Command.Env, ...Env].map((text) => [text.split("=")[0], text]));
  return {
    ...Command,
    ...compact(overrides),
    // As in Docker, a new entrypoint discards the default arguments.
    Args: Args.length > 0 || overrides.Entrypoint !== undefined ? Args : Command.Args,
    Env: [...variables.values()],
    Mounts: Command.Mounts.map((mount) => ({ ...mount, Source: sourceOf(mount) })),
    Tty: overrides.Tty === true,
    OpenStdin: true,
  };
}
