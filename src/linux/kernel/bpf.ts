/**
 * Classic BPF opcodes (include/uapi/linux/bpf_common.h). `loadWord` and `loadByte` read 32 or 8 bits at
 * offset `k`, in network byte order for packets and host byte order for struct seccomp_data. `jumpIfEqual`
 * compares the loaded value with `k`. `return` exits with result `k`.
 */
export const bpf = { loadWord: 0x20, loadByte: 0x30, jumpIfEqual: 0x15, return: 0x06 } as const;

/** A BPF instruction: opcode, jump offsets for the true and false cases, and the 32-bit operand `k`. */
export type BpfInstruction = readonly [code: number, ifTrue: number, ifFalse: number, k: number];

/** Encodes a socket or seccomp filter as a struct sock_filter array (include/uapi/linux/filter.h). */
export function encodeBpf(program: readonly BpfInstruction[]): Buffer {
  const bytes = Buffer.alloc(8 * program.length);
  for (const [i, [code, ifTrue, ifFalse, k]] of program.entries()) {
    bytes.writeUInt16LE(code, 8 * i);
    bytes.writeUInt8(ifTrue, 8 * i + 2);
    bytes.writeUInt8(ifFalse, 8 * i + 3);
    bytes.writeUInt32LE(k >>> 0, 8 * i + 4);
  }
  return bytes;
}
