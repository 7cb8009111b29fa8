// The one remedy for the damaged files of a member.

/** The server's command line replaces this with the command for its own directories. */
export const RECOVER_COMMAND = "skeinutl recover --data-dir DIR recovered.db";

/** The way out without peers. The command comes last, so that it can be copied. */
export const RECOVER_REMEDY =
  "If this is the only member, or the others cannot be a healthy majority, stop the restarts, " +
  `and get the data out of this directory: ${RECOVER_COMMAND}`;

/** The ways out, beginning with the one that loses least. */
export const DAMAGED_FILE_REMEDY =
  "Keep this data directory. If other members can be a healthy majority, nothing is lost: bring " +
  "them up, and start this member with self-repair on. If that is refused, remove this member, " +
  `and add it again with a new directory. ${RECOVER_REMEDY}`;
