import type { Client } from "../../../src/client/index.ts";
import { type EmbeddedMember, startMember } from "../../../src/embed/embedded-member.ts";
import type { FlagValue } from "../../../src/embed/options.ts";
import { waitFor } from "../../until.ts";
import { Relay } from "../federation/relay.ts";

/** A cluster of one member in this process. Relays give it addresses that outlast a restart. */
export class Site {
  readonly dataDir: string;
  /** Two endpoints for the backup, and the link by which other clusters reach this one. */
  readonly relays: readonly [Relay, Relay, Relay];
  client!: Client;
  readonly #name: string;
  #member: EmbeddedMember | null = null;

  private constructor(dir: string, name: string, relays: Site["relays"]) {
    this.dataDir = `${dir}/${name}`;
    this.#name = name;
    this.relays = relays;
  }

  /** Starts a cluster. With `primary`, it is a standby that has been seeded. */
  static async start(dir: string, name: string, primary?: Site): Promise<Site> {
    const site = new Site(dir, name, [
      await Relay.start(),
      await Relay.start(),
      await Relay.start(),
    ]);
    await site.run(primary === undefined ? {} : { "standby-of": primary.url });
    await site.serving();
    return site;
  }

  get endpoints(): string[] {
    return [this.relays[0].endpoint, this.relays[1].endpoint];
  }

  get link(): Relay {
    return this.relays[2];
  }

  get url(): string {
    return `http://${this.link.endpoint}`;
  }

  async run(flags: Record<string, FlagValue> = {}): Promise<void> {
    this.#member = await startMember({
      dataDir: this.dataDir,
      listenClientUrls: ["http://127.0.0.1:0"],
      advertiseClientUrls: [this.url],
      flags: { "federation-name": this.#name, "initial-cluster-token": this.#name, ...flags },
    });
    this.client = this.#member.client();
    this.connect(...this.relays);
  }

  /** Waits until the cluster serves linearizable reads, at `revision` or later. */
  async serving(revision = 0): Promise<void> {
    const read = () => this.client.kv.range("a", { timeoutMs: 1000 });
    await waitFor(`read at ${this.#name}`, async () => (await read()).header.revision >= revision);
  }

  connect(...relays: readonly Relay[]): void {
    for (const relay of relays) relay.route(new URL(this.#member!.clientUrls[0]!).host);
  }

  async stop(): Promise<void> {
    for (const relay of this.relays) relay.route(null);
    await this.#member?.close();
  }

  async close(): Promise<void> {
    await this.stop();
    for (const relay of this.relays) relay.close();
  }
}
