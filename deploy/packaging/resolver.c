/* Linked into the static program, so that it looks up names in /etc/hosts and in DNS, and nowhere else.
 *
 * Without this, glibc loads the modules that the host's /etc/nsswitch.conf names, such as myhostname or mdns4. They
 * belong to the host's version of glibc, and can crash a static program that contains another version. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_resolvers(void) {
    __nss_configure_lookup("hosts", "files dns");
}
