/** SeaweedFS as an S3 server on loopback. It checks signatures. */
import { mkdirSync, writeFileSync } from "node:fs";
import { AwsClient } from "aws4fetch";
import { install } from "../../compat/programs/install.ts";
import { waitFor } from "../../until.ts";
import { cleanEnv, Program } from "../program.ts";
import { freePorts } from "../server-process.ts";

const KEYS = { accessKeyId: "backup", secretAccessKey: "backup-secret" };
const PORT_FLAGS = ["s3", "master", "volume", "filer"].flatMap((part) => [
  `-${part}.port`,
  `-${part}.port.grpc`,
]);
export const BUCKET = "backups";
/** The server's package, for `install`. */
export const SEAWEEDFS = { conda: ["seaweedfs=4.18"] };

export class S3Server {
  /** The variables that select this server. */
  readonly env: Readonly<Record<string, string>>;
  readonly #program: Program;
  readonly #url: string;
  readonly #client = new AwsClient({ ...KEYS, service: "s3", region: "us-east-1", retries: 0 });

  private constructor(program: Program, address: string) {
    this.#program = program;
    this.#url = `http://${address}`;
    this.env = {
      AWS_ENDPOINT_URL: this.#url,
      AWS_ACCESS_KEY_ID: KEYS.accessKeyId,
      AWS_SECRET_ACCESS_KEY: KEYS.secretAccessKey,
    };
  }

  /** Installs the server if needed, starts it in `dir` at `ip`, and creates `BUCKET`. */
  static async start(dir: string, ip = "127.0.0.1"): Promise<S3Server> {
    const weed = `${install(SEAWEEDFS)}/weed`;
    const credentials = [{ accessKey: KEYS.accessKeyId, secretKey: KEYS.secretAccessKey }];
    const identities = [
      { name: "backup", credentials, actions: ["Admin", "Read", "Write", "List"] },
    ];
    mkdirSync(dir);
    writeFileSync(`${dir}/s3.json`, JSON.stringify({ identities }));
    const ports = await freePorts(PORT_FLAGS.length);
    const command = [
      // It ends with the suite, even if that is killed.
      ...["setpriv", "--pdeathsig=KILL"],
      ...[weed, "server", "-s3", "-s3.config=s3.json", "-dir=.", `-ip=${ip}`],
      ...[`-ip.bind=${ip}`, "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256"],
      ...["-volume.max=32", "-volume.minFreeSpace=0", "-master.telemetry=false"],
      ...PORT_FLAGS.map((flag, at) => `${flag}=${ports[at]}`),
    ];
    const server = new S3Server(new Program(command, cleanEnv(), dir), `${ip}:${ports[0]}`);
    try {
      await waitFor("bucket", () => server.request("PUT", "").catch(() => false));
      await waitFor("first object", () => server.request("PUT", "/ready", "x").catch(() => false));
    } catch (error) {
      await server.stop();
      throw new Error(server.#program.stderr.slice(-3000), { cause: error });
    }
    return server;
  }

  /** Sends a request for a path in the bucket. Resolves with true on success. */
  async request(method: string, path: string, body?: string): Promise<boolean> {
    const init = body === undefined ? { method } : { method, body };
    const response = await this.#client.fetch(`${this.#url}/${BUCKET}${path}`, init);
    await response.arrayBuffer();
    return response.ok;
  }

  /** SIGSTOP makes requests hang until SIGCONT. */
  signal(name: "SIGSTOP" | "SIGCONT"): void {
    this.#program.kill(name);
  }

  async stop(): Promise<void> {
    this.#program.kill("SIGKILL");
    await this.#program.exited;
  }
}
