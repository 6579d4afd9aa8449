import {
  type Created,
  type Filters,
  filterBy,
  hasLabel,
  identityKeys,
  type Secret,
  type SecretCreate,
  type SecretOperations,
} from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import { newId, rejectShortId, timeText } from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { dataTable, type SecretKind, type SecretRecord } from "./records.ts";
import { deleteSecret, findSecret, latestSecrets, putSecret } from "./secrets.ts";

/** Returns the names of the services that use a secret or config. */
type UsersOf = (reader: StoreReader, secret: Pick<SecretRecord, "kind" | "name">) => readonly string[];

/** Implements the API operations for cluster secrets or configs. Available only on managers. */
export class HostSecrets implements SecretOperations {
  readonly #kind: SecretKind;
  readonly #node: Pick<ClusterNode, "manager">;
  readonly #usersOf: UsersOf;

  constructor(kind: SecretKind, node: Pick<ClusterNode, "manager">, usersOf: UsersOf) {
    this.#kind = kind;
    this.#node = node;
    this.#usersOf = usersOf;
  }

  async create(request: SecretCreate): Promise<Created> {
    const { store, clock, random } = this.#node.manager;
    const deps = { clock, newId: () => newId(random) };
    const { id } = await store.transact((transaction) => putSecret(transaction, deps, this.#kind, request));
    return { Id: id, Warnings: [] };
  }

  list(filters: Filters): readonly Secret[] {
    const passes = filterBy<SecretRecord>(filters, {
      ...identityKeys,
      label: ({ labels }, value) => hasLabel(labels, value),
    });
    const found = latestSecrets(this.#node.manager.store, this.#kind).filter(passes);
    return found.map((secret) => this.#view(secret));
  }

  inspect(reference: string): Secret {
    const { store } = this.#node.manager;
    const secret = findSecret(store, this.#kind, reference);
    return {
      ...this.#view(secret),
      ...(secret.kind === "config" && { Data: dataTable.get(store, secret.id) }),
    };
  }

  async remove(reference: string): Promise<void> {
    await this.#node.manager.store.transact((transaction) => {
      const secret = findSecret(transaction, this.#kind, reference);
      rejectShortId(this.#kind, reference, secret.name);
      deleteSecret(transaction, secret, this.#usersOf(transaction, secret));
    });
  }

  #view(secret: SecretRecord): Secret {
    return {
      Id: secret.id,
      Name: secret.name,
      Version: secret.version,
      Created: timeText(secret.created),
      Labels: secret.labels,
      UsedBy: [...this.#usersOf(this.#node.manager.store, secret)],
    };
  }
}
