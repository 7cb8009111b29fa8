import type { ProcessPlatform } from "../platform/sched/resources.ts";
import type { TokenProvider } from "../service/auth/authenticator.ts";
import { JwtTokens } from "../service/auth/jwt-tokens.ts";
import { SimpleTokens } from "../service/auth/simple-tokens.ts";
import type { AuthTokenConfig } from "../replica/config.ts";
import { StartError } from "../replica/start-error.ts";

/** Creates the token provider of a process. @throws StartError if a JWT key cannot be used. */
export function newTokenProvider(
  platform: ProcessPlatform,
  config: AuthTokenConfig,
): TokenProvider {
  if (config.kind === "none") return null;
  if (config.kind === "simple") return new SimpleTokens(platform.clock, config.ttlMs);
  try {
    return new JwtTokens(platform, platform.crypto.openJwt(config), config.ttlMs);
  } catch (error) {
    const remedy =
      "In --auth-token, set priv-key to a PEM key that fits sign-method, or for HS256, HS384 " +
      "and HS512 to a file with the secret.";
    throw new StartError((error as Error).message, remedy, error);
  }
}
