import type { CaptureQuery } from "../../api/index.ts";
import { addressToBytes, type Clock, parseAddress, resolverAddress } from "../../core/index.ts";
import { type CapturedPacket, PacketCapture } from "../../linux/kernel/index.ts";
import type { Controller, Sandbox } from "../../network/cnm/index.ts";
import { dropsBlock, fileHeader, packetBlock } from "./pcapng.ts";

/** Maximum packets and bytes to read before yielding to the event loop. */
const maxBatch = { packets: 500, bytes: 2 * 1024 * 1024 } as const;
/** Poll interval while no packets are queued. */
const idleMs = 20;
const dnsPort = 53;
const resolver = addressToBytes(parseAddress(resolverAddress));

/** Streams packets as pcapng until the sandbox is removed or `signal` aborts. Throws KernelError. */
export async function* capture(
  { controller, clock }: { readonly controller: Controller; readonly clock: Clock },
  sandbox: Sandbox,
  { port, signal }: CaptureQuery,
): AsyncIterable<Uint8Array> {
  const resolverPort = sandbox.info().dnsPort;
  await using socket = new PacketCapture(
    sandbox.key,
    port === undefined ? [] : port === dnsPort ? [port, resolverPort] : [port],
  );
  yield fileHeader(sandbox.containerId);
  for (let drops = 0; !signal.aborted;) {
    const hasEnded = !controller.sandboxes().some(({ id }) => id === sandbox.id);
    const blocks = readBatch(socket, resolverPort);
    const newDrops = socket.drops();
    drops += newDrops;
    if (newDrops > 0) blocks.push(dropsBlock(1000 * clock.now(), drops));
    if (blocks.length > 0) yield Buffer.concat(blocks);
    else if (hasEnded) return;
    await clock.sleep(blocks.length > 0 ? 1 : idleMs);
  }
}

function readBatch(socket: PacketCapture, resolverPort: number): Buffer[] {
  const blocks: Buffer[] = [];
  for (let [packets, bytes] = [0, 0]; packets < maxBatch.packets && bytes < maxBatch.bytes; packets++) {
    const packet = socket.next();
    if (packet === undefined) break;
    bytes += packet.data.length;
    if (!isLoopbackCopy(packet)) blocks.push(packetBlock(withDnsPort(packet, resolverPort)));
  }
  return blocks;
}

/** Loopback packets are captured twice. Matches the outgoing copy (ARPHRD_LOOPBACK, PACKET_OUTGOING). */
function isLoopbackCopy({ from }: CapturedPacket): boolean {
  return from.readUInt16LE(8) === 772 && from.readUInt8(10) === 4;
}

/** Restores port 53 on queries redirected to the embedded resolver, so tcpdump decodes them as DNS. */
function withDnsPort(packet: CapturedPacket, resolverPort: number): CapturedPacket {
  const { data } = packet;
  const isQuery =
    data[0] === 0x45 &&
    data.length >= 24 &&
    data.subarray(16, 20).equals(resolver) &&
    data.readUInt16BE(22) === resolverPort;
  if (isQuery) data.writeUInt16BE(dnsPort, 22);
  return packet;
}
