/** The etcd release that Skein emulates, and reports to clients and peers. */
export const EMULATED_VERSION = "3.7.5";
