// `weft trace APP` examines an application from every side that weft can see: its replicas' state, what they serve,
// what they fail to reach, what they log, and who fails to reach them. Each side yields its own diagnosis.

import { defineFindings, type Problem, type TraceRequest } from "../../../api/index.ts";
import { isWeftError } from "../../../core/index.ts";
import { nodesWithTasks } from "../../../services/index.ts";
import { causeOf, type Diagnosis } from "../diagnosis.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { TraceSource } from "../probing/find.ts";
import { type App, describeApp, isAboutReplica } from "./app.ts";
import { checkInbound, checkOutbound, watchAttempts } from "./connections.ts";
import { describe, describeCrash, explainOwnProblem } from "./dead-end.ts";
import { recurringFindings, type Subject } from "./dead-end-findings.ts";
import { checkReplica, workingPorts } from "./replicas.ts";
import { checkWayIn } from "./way-in.ts";

const finding = defineFindings({
  "trace/quiet": (a: { app: string; replicas: number }) => [
    "ok",
    `${a.app} has no failing TCP connections or DNS lookups, and no recurring error in ${a.replicas > 1 ? `the logs of its ${a.replicas} replicas` : "its log"}.`,
    "If requests still fail, trace one of them: `weft trace URL`.",
  ],
  "trace/not-seen/unobserved": (a: { app: string; reason: string; advice: string }) => [
    "problem",
    `weft cannot tell whether ${a.app} works: ${a.reason}.`,
    a.advice,
  ],
});

/** Returns the diagnoses of an application, in the order in which one tends to explain the next. */
export async function traceApplication(
  deps: TraceDeps,
  sources: readonly TraceSource[],
  request: TraceRequest,
): Promise<readonly Diagnosis[]> {
  const name = request.From;
  const watched = await watchAttempts(deps, sources, request);
  // The logs are read before any probe can add to them.
  const [app, problems] = await Promise.all([describeApp(deps, name, sources), deps.problems()]);
  const errors = app.replicas.flatMap(({ state }) => recurringFindings(state, app.service));

  // A container that can't connect often exits, perhaps in the middle of a step.
  const interrupted: Diagnosis[] = [];
  const guarded = <T>(step: Promise<readonly T[]>) =>
    step.catch((error: unknown) => {
      if (!isWeftError(error, "NODE_UNREACHABLE") && !isWeftError(error, "CONTAINER_NOT_FOUND")) throw error;
      interrupted.push(unobserved(name, error.message, "Try again."));
      return [];
    });
  const checks = app.replicas.map((one) => guarded(checkReplica(deps, one, app.spec, request)));
  const ports = (await Promise.all(checks)).flat();
  const symptoms = { logsErrors: causeOf({ findings: errors }) !== undefined, ports };
  const [outbound, inbound, wayIn] = await Promise.all([
    guarded(checkOutbound(deps, app, symptoms, request)),
    guarded(checkInbound(deps, app, problems, request)),
    guarded(checkWayIn(deps, app, ports, request)),
  ]);

  const subjects = await describeAgain(deps, app, problems);
  const explain = (isRunning: boolean) =>
    Promise.all(
      subjects
        .filter((one) => (one.state?.status === "running") === isRunning)
        .map((one) => explainOwnProblem(deps, one)),
    );
  const isProbed = [...outbound, ...inbound].some(causeOf);
  const listed = problems
    .filter((one) => one.Services.includes(app.service ?? name) || isAboutReplica(app, one))
    .filter(({ Reason }) => Reason !== "service/crash-loop") // among the subjects
    .filter(({ Reason }) => !isProbed || Reason !== "container/connections-failing");
  return [
    { findings: [finding("trace/quiet", name, { app: name, replicas: app.replicas.length })] },
    ...(await explain(false)),
    ...ports.filter(({ findings }) => findings.length > 0),
    ...outbound,
    ...inbound,
    ...(await explain(true)), // a failing health check is more often a symptom than a cause
    ...listed.map((problem) => ({ findings: [problem] })),
    workingPorts(ports, app.replicas.length),
    ...wayIn,
    { findings: errors },
    ...blindSpots(deps, app, subjects, watched),
    ...interrupted,
  ];
}

/** Describes the service, if the trace is about all of it, and each replica as the probes have left it. */
async function describeAgain(
  deps: TraceDeps,
  { name, service, replicas }: App,
  problems: readonly Problem[],
): Promise<readonly Subject[]> {
  const isWhole = name === service || replicas.length === 0;
  const subjects = await Promise.all([
    (await describeCrash(deps, problems, service ?? name)) ??
      (isWhole ? describe(deps, name.replace(/@.*/, "")) : undefined),
    ...replicas.map(({ source, state }) => describe(deps, state.container, [source.node])),
  ]);
  return subjects.filter((one) => one !== undefined);
}

/** What weft couldn't observe is no all-clear. `watched` counts the sources whose connections it could. */
function blindSpots(
  { controller, node }: TraceDeps,
  { name, sources, replicas }: App,
  [first]: readonly Subject[],
  watched: number,
): readonly Diagnosis[] {
  const giveTarget = `Specify a target, as in \`weft trace ${name} HOST:PORT\`.`;
  if (sources.some(({ container }) => container === undefined))
    return [
      { findings: first?.state ? recurringFindings(first.state, first.service?.name) : [] },
      unobserved(name, "it uses the host's network", giveTarget),
    ];
  const runtime = replicas.find(({ state }) => state.isolatedBy)?.state.isolatedBy;
  if (runtime !== undefined)
    return [unobserved(name, `it runs under ${runtime}, which hides its connections`, giveTarget)];
  const virtual = controller.services().find((one) => one.name === name);
  const tasks = virtual && !node.isManager ? [...nodesWithTasks(node.records, virtual)] : [];
  if (tasks.some(([id, count]) => count > 0 && id !== node.nodeRpc.own))
    return [unobserved(name, "it also has tasks on other nodes", "Run the trace on a manager.")];
  const missing = sources.length - Math.min(watched, replicas.length);
  const reason = `${missing} of ${sources.length} containers are not running yet, or their node is not responding`;
  return missing > 0 ? [unobserved(name, reason, "See `weft status`, and try again.")] : [];
}

function unobserved(app: string, reason: string, advice: string): Diagnosis {
  return { findings: [finding("trace/not-seen/unobserved", app, { app, reason, advice })] };
}
