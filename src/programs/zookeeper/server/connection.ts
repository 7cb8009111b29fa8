// The protocol of one client connection: its session, its login, and the order of its requests.
//
// Invariant: replies have the order of their requests. A read runs after the connection's earlier
// writes and before its later ones, because it runs as soon as the write before it is applied.

import { hash } from "node:crypto";
import { bufferText } from "../../../base/text.ts";
import { assert } from "../../../base/assert.ts";
import { Queue } from "../../../base/queue.ts";
import type { ByteSocket } from "../../../platform/network.ts";
import { Code, Op, REQUEST_BYTES_MAX } from "../protocol/codes.ts";
import { JuteError, JuteReader } from "../protocol/jute.ts";
import { type Answer, beginReply, PASSWORD_BYTES, writeAnswer } from "../protocol/replies.ts";
import { NO_SESSION, writeConnected, writeEvent } from "../protocol/replies.ts";
import { type ConnectRequest, type ControlRequest, decodeConnect } from "../protocol/requests.ts";
import { decodeControl, decodeRead, decodeWrite, type ReadRequest } from "../protocol/requests.ts";
import type { Handshake, WriteRequest } from "../protocol/requests.ts";
import { ZkCaller } from "../state/acl.ts";
import { SESSIONS_MAX } from "../state/machine.ts";
import type { Proposal } from "../store/appender.ts";
import { type ChannelContext, type FrameHandler, WINDOW_BYTES, ZkChannel } from "./channel.ts";
import type { ZkGuesses } from "./guesses.ts";
import { ZkLogin } from "./login.ts";
import { ZkReads } from "./reads.ts";
import type { ZkService } from "./service.ts";
import { isOverdue, noteAnswer, patienceMs, type SessionTimer } from "./sessions.ts";
import { randomBytes, type ZkSettings } from "./settings.ts";
import type { Watcher } from "./watches.ts";
import { ZkWrites } from "./writes.ts";

/** The time for the handshake, and for a required login, which a person may have to type. */
const LIMIT_MS = { handshake: 10_000, login: 60_000 } as const;
/** The longest frame of a caller that is not admitted yet. A SASL response has up to 4 KiB. */
const EARLY_FRAME_BYTES_MAX = 8192;
/** The memory of an unanswered request, besides its frame. */
const PENDING_BYTES = 512;
/** A decoded list of short paths takes up to this many times the memory of its frame. */
const DECODED_FACTOR = 6;
/**
 * A host may have this many sessions for each allowed connection, as sessions outlive them. A host
 * that may open no more can still resume the ones that it has.
 */
const SESSIONS_PER_CONNECTION = { open: 4, move: 8 } as const;
/**
 * The reads behind a write are answered in one piece. Their replies fit the channel's window,
 * unless other clients have enlarged the nodes meanwhile. Then this limit applies.
 */
const BURST_BYTES_MAX = 8 * WINDOW_BYTES;
const BEFORE_LOGIN: ReadonlySet<number> = new Set([Op.auth, Op.sasl, Op.ping]);
const NO_IDENTITIES = new ZkCaller([]);

/** What all connections of a port share. */
export interface ConnectionContext extends ChannelContext {
  readonly settings: ZkSettings;
  readonly guesses: ZkGuesses;
  /** Null while no instance serves. */
  readonly service: ZkService | null;
  onClosed(connection: ZkConnection): void;
}

/** An unanswered request. */
interface Pending {
  readonly bytes: number;
  /** Answers a request that only waits for those before it; null for a write or a log entry. */
  readonly reply: (() => void) | null;
}

/** The session that a connection has, or is asking for. */
interface Grant {
  readonly service: ZkService;
  readonly id: number;
  readonly timeoutMs: number;
  readonly password: string;
  readonly isShort: Handshake["isShort"];
  readonly reads: ZkReads;
  readonly writes: ZkWrites;
}

/** One client connection. */
export class ZkConnection implements FrameHandler, Watcher {
  readonly channel: ZkChannel;
  pendingBytes = 0;
  readonly #context: ConnectionContext;
  readonly #login: ZkLogin;
  /** Invariant: the first item has no `reply`. */
  readonly #pending = new Queue<Pending>();
  #grant: Grant | null = null;
  /** Null until the log has given the session to this connection. */
  #timer: SessionTimer | null = null;
  /** The entry that opens or moves the session. */
  #attachment: Proposal | null = null;
  #isWaiting = false;
  #loginTimer = 0;
  /** When output was last sent, for as long as there is no `#timer`. Monotonic. */
  #earlySentMs = 0;
  #afterConfirmation = (): void => {};
  /** The longest unanswered write, whose data each read behind it may return. */
  #writeBytesMax = 0;
  /** The part of the channel's output that is events. */
  #unsentEventBytes = 0;

  constructor(context: ConnectionContext, socket: ByteSocket) {
    this.#context = context;
    this.#login = new ZkLogin(context.settings, context.platform.random, socket);
    this.channel = new ZkChannel(context, socket, this);
    this.channel.identify(this.#login.user);
    this.channel.closeAfter(LIMIT_MS.handshake);
  }

  get caller(): ZkCaller {
    return this.#login.caller;
  }

  /** Null before the handshake. */
  get session(): Pick<Grant, "id" | "timeoutMs"> | null {
    return this.#grant;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  get frameBytesMax(): number {
    if (this.#isWaiting) return 0;
    return this.#timer !== null && this.#isAdmitted ? REQUEST_BYTES_MAX : EARLY_FRAME_BYTES_MAX;
  }

  onInput(nowMs: number): void {
    if (this.#timer !== null) this.#timer.heardMs = nowMs;
  }

  onFrame(frame: Buffer, nowMs: number): void {
    if (this.#grant === null) return this.#connect(decodeConnect(frame), nowMs);
    // A frame that has waited shows that the client reads, while its pings may still be unread.
    this.onInput(nowMs);
    const input = new JuteReader(frame);
    const xid = input.int();
    const op = input.int();
    if (!this.#isAdmitted && !BEFORE_LOGIN.has(op)) return this.#refuse(xid, Code.authRequired);
    let read: ReadRequest | null;
    let write: WriteRequest | null;
    try {
      read = decodeRead(op, input);
      write = read === null ? decodeWrite(op, input) : null;
    } catch (error) {
      if (!(error instanceof JuteError)) throw error;
      return this.#answerMalformed(xid);
    }
    if (read !== null) return this.#read(xid, read, frame.length);
    if (write === null) return this.#control(xid, decodeControl(op, input), frame.length);
    // Bytes behind the request are ignored, and must not reach the log.
    const isPadded = input.position < frame.length;
    this.#write(
      xid,
      write,
      isPadded ? Buffer.from(frame.subarray(0, input.position)) : frame,
      nowMs,
    );
  }

  afterFrames(): void {
    this.#grant?.writes.advance();
  }

  /** A reply is never held back, because the C client does not ping while it waits for one. */
  holdsOutput(nowMs: number): boolean {
    if (this.#timer === null || this.channel.out.length > this.#unsentEventBytes) return false;
    return isOverdue(this.#timer, this.#grant!.timeoutMs, nowMs);
  }

  beforeSend(nowMs: number): boolean {
    this.#unsentEventBytes = 0;
    if (this.#timer === null) {
      this.#earlySentMs = nowMs;
      return true;
    }
    const { service, timeoutMs } = this.#grant!;
    this.#timer.sentMs = nowMs;
    return service.sessions.mayServe(timeoutMs, nowMs);
  }

  notify(type: number, path: string, zxid: number): void {
    if (this.channel.isClosed) return;
    const { out } = this.channel;
    const lengthBefore = out.length;
    writeEvent(out, type, path, zxid);
    this.#unsentEventBytes += out.length - lengthBefore;
    this.channel.wrote();
  }

  chargeWatch(bytes: number): boolean {
    return this.channel.chargeWatch(bytes);
  }

  evict(): void {
    this.channel.evict();
  }

  onClosed(): void {
    const { clock } = this.#context.platform;
    clock.cancelTimer(this.#loginTimer);
    if (this.#timer !== null && this.channel.isCongested) this.#timer.sentMs = clock.monotonicMs();
    while (this.#pending.size > 0) this.#pending.shift();
    if (this.#attachment !== null) this.#attachment.entry = null;
    this.#grant?.writes.close();
    if (this.#timer !== null) this.#timer.disconnect = null;
    this.#grant?.service.watches.removeAll(this);
    this.#grant?.service.awaitingConfirmation.delete(this.#afterConfirmation);
    this.#context.onClosed(this);
  }

  get #isAdmitted(): boolean {
    return !this.#context.settings.requiresAuth || this.#login.user !== null;
  }

  #connect(request: Handshake, nowMs: number): void {
    const { service, settings, platform } = this.#context;
    const { sessionTimeoutMsMin: min, sessionTimeoutMsMax: max } = settings;
    const timeoutMs = Math.min(Math.max(request.timeoutMs, min), max);
    if (!service?.sessions.mayServe(timeoutMs, nowMs)) return this.channel.close();
    let { session: id, password } = request;
    if (id === 0) {
      // The id has 52 random bits, so that it is a safe integer.
      id = 2 ** 52 + (platform.random.uint32() >>> 12) * 2 ** 32 + platform.random.uint32();
      password = bufferText(randomBytes(platform.random, PASSWORD_BYTES));
    }
    const reads = new ZkReads(service, this, id, this.channel.out);
    const writes = new ZkWrites(service, this.channel);
    this.#grant = { service, id, timeoutMs, password, isShort: request.isShort, reads, writes };
    const { sessions, zxid } = service.machine;
    const isKnown = request.session === 0 || sessions.has(id);
    if (isKnown && request.lastZxid <= zxid) return this.#admit(request);
    // The client may come from an instance that has applied more of the log.
    this.#isWaiting = true;
    this.#afterConfirmation = () => this.#admit(request);
    service.awaitingConfirmation.set(this.#afterConfirmation, nowMs);
  }

  #admit({ session, lastZxid }: ConnectRequest): void {
    const { service, password, isShort } = this.#grant!;
    const { machine } = service;
    const record = machine.sessions.get(session);
    const isOwner = record?.passwordHash === hashOf(password);
    const hasLostWrites = machine.isForeign(lastZxid);
    this.#isWaiting = false;
    // A restore may have taken the client's locks, and only an expiry can tell it so.
    if (isOwner && hasLostWrites) {
      this.#isWaiting = true;
      const entry = { type: "expire", session, fence: record.fence } as const;
      service.propose({ entry, done: () => this.#turnAway() });
    }
    if (lastZxid > machine.zxid) {
      this.#context.platform.logger.log("warn", "refused a client that has seen a higher zxid", {
        address: this.channel.remoteAddress,
        remedy: "Restart the client. To avoid this, bump the revision in a restore.",
      });
      return this.channel.close();
    }
    const accept = (): void => {
      writeConnected(this.channel.out, this.#grant!, isShort);
      this.channel.closeAfter(this.#isAdmitted ? null : LIMIT_MS.login);
      this.channel.wrote();
    };
    if (session !== 0) {
      if (!isOwner) this.#reportExpiry();
      else if (!hasLostWrites) this.#attach("move", accept);
      return;
    }
    // A caller that has yet to log in must not write to the log, so its session is opened later.
    return this.#isAdmitted ? this.#attach("open", accept) : accept();
  }

  /** Gives the session to this connection. Input waits until `reply` has been called. */
  #attach(type: "open" | "move", reply: () => void): void {
    const { service, id, timeoutMs, password } = this.#grant!;
    const { settings, platform } = this.#context;
    const { channel } = this;
    const sessionsMax = SESSIONS_PER_CONNECTION[type] * settings.connectionsPerHostMax || Infinity;
    if (service.sessions.countOf(channel.host) >= sessionsMax) return channel.evict();
    if (type === "open" && service.machine.sessions.size >= SESSIONS_MAX) return channel.evict();
    const done = (answer: Answer): void => {
      this.#pending.shift();
      this.pendingBytes -= PENDING_BYTES;
      // After a restore, the log refuses to move a session that it still has. Only its timer may
      // end that session, because this handshake may be older than a connection that works.
      if (answer === Code.sessionExpired) return this.#turnAway();
      if (answer !== Code.ok) return channel.close();
      const record = service.machine.sessions.get(id)!;
      // The session counts for its host even if the connection has been closed.
      const timer = service.sessions.track(record, channel.host, platform.clock.monotonicMs());
      if (channel.isClosed) return;
      timer.disconnect = channel.close;
      this.#timer = timer;
      this.#isWaiting = false;
      reply();
    };
    this.#isWaiting = true;
    const entry = { type, id, timeoutMs, passwordHash: hashOf(password) };
    this.#enqueue({ bytes: PENDING_BYTES, reply: null });
    this.#attachment = { entry, done };
    service.propose(this.#attachment, channel.host);
  }

  /**
   * Refuses to resume a session. While the log still has it, a delayed write of it can take effect,
   * so the client is not told of an expiry yet. It loses the connection, and tries again.
   */
  #turnAway(): void {
    const { service, id } = this.#grant!;
    if (service.machine.sessions.has(id)) this.channel.close();
    else this.#reportExpiry();
  }

  #reportExpiry(): void {
    writeConnected(this.channel.out, NO_SESSION, this.#grant!.isShort);
    this.channel.finish();
  }

  #read(xid: number, request: ReadRequest, frameBytes: number): void {
    const { caller } = this;
    if (this.#pending.size === 0) return this.#answerRead(xid, request, caller);
    const replyBytes = this.#grant!.reads.replyBytes(request, caller) + this.#writeBytesMax;
    const bytes = DECODED_FACTOR * frameBytes + replyBytes;
    this.#inOrder(bytes, () => this.#answerRead(xid, request, caller));
  }

  #answerRead(xid: number, request: ReadRequest, caller: ZkCaller): void {
    const { reads } = this.#grant!;
    if (!this.channel.reserve(reads.replyBytes(request, caller))) return;
    reads.answer(xid, request, caller);
    this.channel.wrote();
  }

  /** As in ZooKeeper, the connection stays open. */
  #answerMalformed(xid: number): void {
    const { machine } = this.#grant!.service;
    this.#context.counts.malformed++;
    this.#inOrder(0, () => {
      writeAnswer(this.channel.out, xid, machine.zxid, Code.marshallingError);
      this.channel.wrote();
    });
  }

  #write(xid: number, request: WriteRequest, frame: Buffer, startMs: number): void {
    const { service, id, timeoutMs, writes } = this.#grant!;
    const { counts, platform } = this.#context;
    const { channel } = this;
    const isLast = request.type === "closeSession";
    // The end of a session needs no permission, so its entry needs no identities.
    const caller = isLast ? NO_IDENTITIES : this.caller;
    const timer = this.#timer!;
    const done = (answer: Answer): void => {
      if (channel.isClosed) return;
      assert(this.#pending.shift() === pending, "the writes of a connection keep their order");
      this.pendingBytes -= pending.bytes;
      const nowMs = platform.clock.monotonicMs();
      const durationMs = nowMs - startMs;
      noteAnswer(timer, timeoutMs, nowMs);
      counts.writes++;
      counts.writeMs += durationMs;
      counts.writeMsMax = Math.max(counts.writeMsMax, durationMs);
      if (isLast) {
        // The end of the session must not close the connection before this reply is sent.
        timer.disconnect = null;
        channel.closeAfter(LIMIT_MS.handshake);
      }
      writeAnswer(channel.out, xid, service.machine.zxid, answer);
      channel.wrote();
      this.#replyUpToNextWrite();
    };
    const entry = { type: "request", session: id, fence: timer.fence, caller, frame } as const;
    const pending: Pending = { bytes: PENDING_BYTES + frame.length, reply: null };
    this.#writeBytesMax = Math.max(this.#writeBytesMax, frame.length);
    this.#enqueue(pending);
    writes.add({ entry, arrivalMs: startMs, done });
    if (isLast) channel.finish();
  }

  #control(xid: number, request: ControlRequest, frameBytes: number): void {
    if (request.type === "unknown") return this.#refuse(xid, Code.unimplemented);
    const { guesses, platform } = this.#context;
    const delayMs = guesses.delayMs(this.channel.host, platform.clock.monotonicMs());
    if (delayMs === 0) return this.#logIn(xid, request, frameBytes);
    this.#isWaiting = true;
    this.pendingBytes += frameBytes;
    this.#loginTimer = platform.clock.startTimer(delayMs, () => {
      this.#isWaiting = false;
      this.pendingBytes -= frameBytes;
      this.#logIn(xid, request, frameBytes);
    });
  }

  #logIn(
    xid: number,
    request: Exclude<ControlRequest, { type: "unknown" }>,
    frameBytes: number,
  ): void {
    const { guesses, counts, platform } = this.#context;
    const { channel } = this;
    const token = request.type === "sasl" ? this.#login.sasl(request.token) : null;
    const isAccepted =
      request.type === "sasl"
        ? token !== null
        : this.#login.addAuth(request.scheme, request.secret);
    if (request.type === "sasl" ? !isAccepted : this.#login.isWrongDigest(request.secret)) {
      guesses.add(channel.host);
      // As in ZooKeeper, a wrong digest is no error for the client.
      if (isAccepted) counts.denied++;
      platform.logger.log("warn", "a login has failed", { address: channel.remoteAddress });
    }
    if (!isAccepted) return this.#refuse(xid, Code.authFailed);
    channel.identify(this.#login.user);
    const reply = (): void => {
      const start = beginReply(channel.out, xid, 0, Code.ok);
      if (token !== null) channel.out.data(token);
      channel.out.end(start);
      if (this.#isAdmitted) channel.closeAfter(null);
      channel.wrote();
    };
    if (this.#timer === null && this.#isAdmitted) this.#openAfterLogin(reply);
    else this.#inOrder(frameBytes, reply);
  }

  /**
   * Opens a session whose id the client already has. If the client has given up this connection
   * meanwhile, another instance may have told it that the session has expired. Then the requests
   * behind the login must not run.
   */
  #openAfterLogin(reply: () => void): void {
    this.#attach("open", () => {
      const silenceMs = this.#context.platform.clock.monotonicMs() - this.#earlySentMs;
      if (silenceMs < patienceMs(this.#grant!.timeoutMs)) reply();
      else this.channel.close();
    });
  }

  /** Answers with an error, and then closes the connection. */
  #refuse(xid: number, code: number): void {
    const { channel } = this;
    this.#context.counts[code === Code.unimplemented ? "malformed" : "denied"]++;
    this.#inOrder(0, () => {
      const start = beginReply(channel.out, xid, 0, code);
      // Java's client reads a token from every reply to a SASL request.
      if (code === Code.authFailed && xid >= 0) channel.out.data(null);
      channel.out.end(start);
      channel.wrote();
    });
    channel.finish();
  }

  #inOrder(bytes: number, reply: () => void): void {
    if (this.#pending.size === 0) reply();
    else this.#enqueue({ bytes: PENDING_BYTES + bytes, reply });
  }

  #enqueue(pending: Pending): void {
    this.#pending.push(pending);
    this.pendingBytes += pending.bytes;
  }

  #replyUpToNextWrite(): void {
    const endBytes = this.channel.out.length + BURST_BYTES_MAX;
    for (let next = this.#pending.peek(); next !== undefined; next = this.#pending.peek()) {
      if (next.reply === null) return;
      if (this.channel.out.length > endBytes) return this.evict();
      this.#pending.shift();
      this.pendingBytes -= next.bytes;
      try {
        next.reply();
      } catch (error) {
        this.channel.onError(error);
      }
    }
    this.#writeBytesMax = 0;
  }
}

/** Only the hash is stored, so that a reader of the prefix cannot take over a session. */
function hashOf(password: string): string {
  return hash("sha256", password, "base64");
}
