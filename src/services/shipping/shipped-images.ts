import type { Duplex } from "node:stream";
import { z } from "zod";
import {
  compressLayer,
  type LayerSource,
  receiveImage,
  Sha256Digest,
  type ShippedImage,
  sendImage,
  type UpgradeHandler,
} from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import {
  type ExportedImage,
  type ImageArchive,
  shippedIdOf,
  type UnusedImage,
} from "../../containers/images/index.ts";
import {
  type Id,
  type JobSchedule,
  type Jobs,
  KeyedLock,
  messageOf,
  runAll,
  WeftError,
} from "../../core/index.ts";
import type { StoreReader } from "../../core/store/index.ts";
import { retainedImages } from "../manager/routes.ts";
import type { BlobStore } from "./blob-store.ts";
import { managersIn, requestImageRoute, startTransferRpc } from "./shipping-feature.ts";

/** RPC that opens an image transfer stream to a node. */
const transferRpc = "image-transfer";
export const Transfer = z.object({ id: Sha256Digest, sizes: z.record(Sha256Digest, z.int().min(0)) });
const replicationSchedule: JobSchedule = { delayMs: 15_000, maxDelayMs: 60_000 };

/** Distributes images that are in no registry: accepts uploads, replicates them, and fetches them for tasks. */
export class ShippedImages {
  readonly #node: ClusterNode;
  readonly #blobs: BlobStore;
  readonly #jobs: Jobs;
  readonly #fetches = new KeyedLock();
  /** The incoming transfers of each image that is being fetched. A retried request can start several. */
  readonly #incoming = new Map<string, Promise<void>[]>();

  constructor(node: ClusterNode, blobs: BlobStore, jobs: Jobs) {
    this.#node = node;
    this.#blobs = blobs;
    this.#jobs = jobs;
  }

  /** Serves transfers, and keeps a manager's images complete until the job group stops. */
  start(): void {
    const { nodeRpc } = this.#node;
    nodeRpc.handleStream(transferRpc, async (body) => {
      const { id, sizes } = Transfer.parse(body);
      return (stream) => {
        const transfer = receiveImage(stream, (image, fetch) => this.#blobs.add(image, fetch, sizes));
        transfer.catch(() => {}); // the sender gets the error
        this.#incoming.get(id)?.push(transfer);
      };
    });
    nodeRpc.handle(startTransferRpc, async ({ image: id, node }) => {
      const image = this.#blobs.find(id);
      if (image === undefined) return [false];
      const stream = await this.#connect(node, image);
      this.#send(stream, image).catch((err: unknown) =>
        this.#jobs.deps.log.warn({ err, node, image: id }, "image transfer failed"),
      );
      return [true];
    });
    void this.#jobs.add("image replication").repeat(replicationSchedule, () => this.#catchUp());
  }

  /** Receives one image from a client. Throws NOT_IN_CLUSTER or NOT_A_MANAGER. */
  uploadImage(): UpgradeHandler {
    const { manager, nodeRpc } = this.#node;
    const store = (image: ShippedImage, fetch: LayerSource) => this.#store(manager.store, image, fetch);
    return {
      peer: nodeRpc.hostnameOf(nodeRpc.own),
      take: (connection) => void receiveImage(connection, store).catch(() => {}), // the client gets the error
    };
  }

  /** Returns a shipped image if this node has all of it. */
  find(id: string): ShippedImage | undefined {
    return this.#blobs.find(id);
  }

  /** Ships an image from this manager's own store, and returns warnings. Throws IMAGE_UNAVAILABLE. */
  add(image: ExportedImage): Promise<readonly string[]> {
    return this.#store(this.#node.manager.store, image, async function* (layers) {
      for (const layer of layers) yield [layer, compressLayer(image.readLayer(layer))];
    });
  }

  async #store(records: StoreReader, image: ShippedImage, fetch: LayerSource): Promise<readonly string[]> {
    await this.#blobs.add(image, fetch);
    const others = managersIn(records).filter((id) => id !== this.#node.nodeRpc.own);
    return (await Promise.all(others.map((id) => this.#replicateTo(id, image)))).flat();
  }

  /** Returns an image in `docker save` format, fetching it if needed. Throws IMAGE_UNAVAILABLE and RPC errors. */
  async archive(id: string): ReturnType<ImageArchive> {
    return this.#blobs.archive(await this.#ensure(id));
  }

  /** See {@link BlobStore.unusedImages}. */
  unusedImages(): Promise<readonly UnusedImage[]> {
    return this.#blobs.unusedImages();
  }

  /** Fetches the images that were uploaded while this manager was down or still a worker. */
  async #catchUp(): Promise<void> {
    if (!this.#node.hasQuorum) return;
    const ids = new Set(retainedImages(this.#node.manager.store).flatMap((name) => shippedIdOf(name) ?? []));
    await runAll(
      "replicate images",
      [...ids].map((id) => () => this.#ensure(id)),
    );
  }

  /** Returns an image that a service uses, fetching it if needed. */
  async #ensure(id: string): Promise<ShippedImage> {
    const image = await this.#fetches.run(id, async () => this.#blobs.find(id) ?? this.#fetch(id));
    this.#blobs.markDeployed(id);
    return image;
  }

  async #fetch(id: string): Promise<ShippedImage> {
    const { managers, nodeRpc } = this.#node;
    const route = requestImageRoute(() => nodeRpc);
    const transfers: Promise<void>[] = [];
    this.#incoming.set(id, transfers);
    await managers.call(route, { Image: id }).finally(() => this.#incoming.delete(id));
    await transfers.at(-1);
    const image = this.#blobs.find(id);
    if (image === undefined) throw new WeftError("IMAGE_UNAVAILABLE", `the manager did not send image ${id}`);
    return image;
  }

  /** Copies an upload to another manager. Returns a warning on failure. */
  async #replicateTo(manager: Id, image: ShippedImage): Promise<readonly string[]> {
    try {
      return await this.#send(await this.#connect(manager, image), image);
    } catch (error) {
      const name = this.#node.nodeRpc.hostnameOf(manager);
      return [`cannot copy the image to manager ${name}, which will fetch it later: ${messageOf(error)}`];
    }
  }

  #connect(node: Id, image: ShippedImage): Promise<Duplex> {
    const body = { id: image.id, sizes: this.#blobs.sizesOf(image) };
    return this.#node.nodeRpc.openStream(node, transferRpc, body, this.#jobs.signal);
  }

  #send(stream: Duplex, image: ShippedImage): Promise<readonly string[]> {
    return sendImage(stream, image, (layer) => this.#blobs.readLayer(layer));
  }
}
