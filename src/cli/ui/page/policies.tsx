import { useEffect, useState } from "preact/hooks";
import type { PolicyMatrix } from "../../../api/index.ts";
import type { Snapshot } from "../snapshot.ts";
import { type RequestState, request } from "./requests.ts";
import { Table } from "./table.tsx";

/** Shows a network's policy matrix, with a selector for the networks that have policies. */
export function Policies({ snapshot: { policies } }: { readonly snapshot: Snapshot }) {
  const [wanted, setWanted] = useState("");
  const shown = policies.find(({ network }) => network === wanted) ?? policies[0];
  if (shown === undefined)
    return (
      <p class="quiet">
        No policies are defined, so all containers on the same network can reach each other.{" "}
        <code>weft policy suggest NETWORK</code> generates policies from observed flows.
      </p>
    );
  return (
    <>
      <p>
        <select
          aria-label="Network"
          value={shown.network}
          onChange={({ currentTarget }) => setWanted(currentTarget.value)}
        >
          {policies.map(({ network }) => (
            <option key={network}>{network}</option>
          ))}
        </select>{" "}
        has these policies: {shown.names.join(", ")}. Each cell lists the allowed ports.
      </p>
      <Matrix key={shown.network} network={shown.network} />
    </>
  );
}

/** The matrix is polled because it changes along with policies and containers. */
const refreshMs = 5000;

function Matrix({ network }: { readonly network: string }) {
  const [response, setResponse] = useState<RequestState<PolicyMatrix>>({ state: "waiting" });
  useEffect(() => {
    const load = () =>
      request<PolicyMatrix>(`matrix?network=${encodeURIComponent(network)}`).then(setResponse);
    // requestAnimationFrame doesn't fire in a hidden tab, which pauses polling.
    const timer = setTimeout(() => requestAnimationFrame(load), response.state === "waiting" ? 0 : refreshMs);
    return () => clearTimeout(timer);
  }, [network, response]);
  if (response.state === "waiting") return <p class="quiet">Querying nodes…</p>;
  if (response.state === "failed") return <p class="finding problem">{response.reason}</p>;

  const { Groups, Ports, Warnings } = response.value;
  const names = Groups.map(({ Members }) =>
    Members.length > 3
      ? `${Members.slice(0, 2).join(", ")} and ${Members.length - 2} more`
      : Members.join(", "),
  );
  const cellOf = (ports: readonly string[] | null) =>
    ports && (ports.join(", ") || <span class="verdict denied">none</span>);
  return (
    <>
      <Table
        header={["From", ...names.map((name) => `to ${name}`)]}
        items={[...Ports.entries()].filter(([at]) => Groups[at]?.Kind !== "name")}
        cellsOf={([at, row]) => [
          <strong key="from" title={Groups[at]?.Members.join(", ")}>
            {names[at]}
          </strong>,
          ...row.map(cellOf),
        ]}
        whenEmpty="The network has no containers."
      />
      {Warnings.map((warning) => (
        <p key={warning} class="finding warning">
          {warning}
        </p>
      ))}
    </>
  );
}
