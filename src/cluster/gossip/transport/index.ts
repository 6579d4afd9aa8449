export * from "./socket-transport.ts";
export * from "./sockets.ts";
export * from "./transport.ts";
