/** SeaweedFS as an S3 server on loopback. It checks signatures. */
import { mkdirSync, writeFileSync } from "node:fs";
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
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
  readonly #client: S3Client;

  private constructor(program: Program, address: string) {
    this.#program = program;
    this.#url = `http://${address}`;
    const options = { endpoint: this.#url, region: "us-east-1", maxAttempts: 1 };
    this.#client = new S3Client({ ...options, credentials: { ...KEYS }, forcePathStyle: true });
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
      const client = server.#client;
      const create = new CreateBucketCommand({ Bucket: BUCKET });
      const put = new PutObjectCommand({ Bucket: BUCKET, Key: "ready", Body: "x" });
      await waitFor("bucket", () => client.send(create).catch(() => false));
      await waitFor("first object", () => client.send(put).catch(() => false));
    } catch (error) {
      await server.stop();
      throw new Error(server.#program.stderr.slice(-3000), { cause: error });
    }
    return server;
  }

  async delete(key: string): Promise<void> {
    await this.#client.send(new DeleteObjectCommand({ Bucket: BUCKET, Key: key }));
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
