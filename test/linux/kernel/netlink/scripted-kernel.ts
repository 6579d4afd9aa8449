import { NetlinkSocket } from "../../../../src/linux/kernel/netlink/socket.ts";
import { Writer } from "../../../../src/linux/kernel/netlink/wire.ts";
import * as sys from "../../../../src/linux/kernel/syscalls.ts";

/** A scripted reply. `errno` applies to NLMSG_ERROR (type 2) and NLMSG_DONE (type 3). */
export interface ScriptedMessage {
  /** Sequence numbers start at 1 on each socket. */
  readonly sequence: number;
  readonly type: number;
  readonly flags?: number;
  readonly errno?: number;
}

/** A netlink socket whose replies come from the test instead of the kernel. */
export interface ScriptedKernel {
  readonly socket: NetlinkSocket;
  /** Queues one reply datagram. */
  respond(messages: readonly ScriptedMessage[]): void;
}

const replyTimeoutMs = 50;
let nextId = 0;

/** Runs `work` with a fake netlink socket backed by a pair of Unix sockets. */
export async function withScriptedKernel(work: (kernel: ScriptedKernel) => void): Promise<void> {
  const name = `weft-test-${process.pid}-${nextId++}`;
  const near = boundDatagramSocket(`${name}-near`);
  using far = sys.own(boundDatagramSocket(`${name}-far`));
  sys.connect(near, abstractAddress(`${name}-far`), name);
  sys.connect(far.fd, abstractAddress(`${name}-near`), name);
  using socket = NetlinkSocket.adopt(near, replyTimeoutMs);
  work({ socket, respond: (messages) => void sys.send(far.fd, datagram(messages), "answer", name) });
}

function boundDatagramSocket(name: string): number {
  const fd = sys.socket(sys.AF_UNIX, sys.SOCK_DGRAM, 0);
  sys.bind(fd, abstractAddress(name), name);
  return fd;
}

function abstractAddress(name: string): Buffer {
  return Buffer.concat([Buffer.from([sys.AF_UNIX, 0, 0]), Buffer.from(name)]);
}

function datagram(messages: readonly ScriptedMessage[]): Buffer {
  const writer = new Writer();
  for (const { sequence, type, flags = 0, errno } of messages) {
    const body = type === 2 ? 20 : 4; // nlmsgerr holds the request's header
    writer.u32(16 + body);
    writer.u16(type);
    writer.u16(flags);
    writer.u32(sequence);
    writer.u32(0);
    writer.u32(-(errno ?? 0) >>> 0);
    writer.zeros(body - 4);
  }
  return Buffer.from(writer.finish());
}
