import type { Prng } from "../../base/prng.ts";
import type { ClientPlatform } from "../../client/platform.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket } from "../../platform/network.ts";
import type { VirtualSwitch } from "./network.ts";

/** The parts of a simulated world that a client uses. */
export interface ClientSurroundings {
  readonly clock: Clock;
  readonly net: VirtualSwitch;
  readonly prng: Prng;
}

/** What a client needs, on a simulated host. */
export function virtualPlatform(
  { clock, net, prng }: ClientSurroundings,
  host: string,
): ClientPlatform {
  const network = net.host(host);
  return {
    monotonicMs: () => clock.monotonicMs(),
    // A client may ask for any delay, but the clock takes only finite ones.
    startTimer: (delayMs, callback) =>
      clock.startTimer(Math.min(Math.max(delayMs, 0), Number.MAX_SAFE_INTEGER), callback),
    cancelTimer: (handle) => clock.cancelTimer(handle),
    defer: (callback) => clock.defer(callback),
    random: () => prng.float(),
    connect: (target, _tls, handler) => {
      let socket: ByteSocket | null = null;
      let isClosed = false;
      const close = (reason: string): void => {
        if (isClosed) return;
        isClosed = true;
        handler.onClose(reason);
      };
      const connected = (opened: ByteSocket): void => {
        if (isClosed) return opened.destroy();
        socket = opened;
        opened.attach({
          onData: (chunk) => handler.onData(chunk),
          onDrain: () => handler.onDrain(),
          onEnd: () => opened.destroy(),
          onClose: (error) => close(error ?? "closed"),
        });
        handler.onOpen();
      };
      network.connect(target, connected, (error) => close(error.message));
      return {
        write: (bytes) => socket?.write(bytes) ?? true,
        pause: () => socket?.pause(),
        resume: () => socket?.resume(),
        destroy: () => {
          if (socket === null) clock.defer(() => close("destroyed"));
          else socket.destroy();
        },
      };
    },
  };
}
