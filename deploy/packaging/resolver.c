/* Linked into the static program, so that it looks up names in /etc/hosts and in DNS, and nowhere else.
 *
 * Without this, glibc loads the modules that the host's /etc/nsswitch.conf names, such as myhostname or mdns4. They
 * belong to the host's version of glibc, and can crash a static program that contains another version. */
#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "The static program needs glibc 2.34 or later, which has the resolvers for files and DNS built in."
#endif

__attribute__((constructor)) static void use_built_in_resolvers(void) {
    __nss_configure_lookup("hosts", "files dns");
}
