/** A mutant of the worker: a power cut takes a disk back to the time of its last freeze. */
import "../../playground/worker/main.ts";
import { Server } from "../../playground/engine/server.ts";
import { World } from "../../playground/engine/world.ts";
import type { VirtualDisk } from "../../src/sim/world/disk.ts";

const copies = new Map<Server, VirtualDisk>();
const { unplug } = Server.prototype;
const { note } = World.prototype;
let clock: World["clock"];

World.prototype.note = function (line) {
  clock = this.clock;
  note.call(this, line);
};
Server.prototype.freeze = function () {
  copies.set(this, this.machine.disk.fork("kill", { clock, seed: 1 }));
};
Server.prototype.unplug = function () {
  unplug.call(this);
  this.machine.replaceDisk(copies.get(this)!);
};
