/* usage: floor DIRECTORY SECONDS
 *
 * The limit that a machine sets for one caller of any replicated store. Three processes stand for the nodes. The leader
 * passes each request on over TCP, each process syncs one page, and the leader responds once it and one follower have.
 * A request is only a number. The program prints how many pairs of requests, a take and a release, fit into a second. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { PAGE = 4096, PAGES = 2048, FOLLOWERS = 2 };

static const char *directory;
static struct pollfd followers[FOLLOWERS];

static int checked(long result, const char *what) {
    if (result < 0) err(1, "%s", what);
    return (int)result;
}

static double seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void send_number(int socket, long number) { checked(write(socket, &number, sizeof number), "write"); }

/* Returns the last of the numbers that have arrived, so a follower that lags catches up with one sync. */
static long receive_number(int socket) {
    long numbers[64];
    size_t count = (size_t)checked(read(socket, numbers, sizeof numbers), "read") / sizeof(long);
    if (count == 0) exit(1);
    return numbers[count - 1];
}

static void write_page(int journal, long number) {
    long page[PAGE / sizeof(long)] = {number};
    checked(pwrite(journal, page, PAGE, number % PAGES * PAGE), "pwrite");
}

/* Serves one socket for ever. A follower has no followers. */
static void serve(int socket, nfds_t follower_count) {
    int journal = checked(open(directory, O_TMPFILE | O_WRONLY, 0600), directory);
    for (long page = 0; page < PAGES; page++) write_page(journal, page);
    checked(fsync(journal), "fsync");
    send_number(socket, 0);
    for (long replicated = 0;;) {
        long request = receive_number(socket);
        for (nfds_t i = 0; i < follower_count; i++) send_number(followers[i].fd, request);
        write_page(journal, request);
        checked(fdatasync(journal), "fdatasync");
        while (follower_count > 0 && replicated < request) {
            checked(poll(followers, follower_count, -1), "poll");
            for (nfds_t i = 0; i < follower_count; i++) {
                if (followers[i].revents && receive_number(followers[i].fd) == request) replicated = request;
            }
        }
        send_number(socket, request);
    }
}

static int socket_without_delay(void) {
    int made = checked(socket(AF_INET, SOCK_STREAM, 0), "socket");
    checked(setsockopt(made, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)), "setsockopt");
    return made;
}

/* Starts a node that ends with this process. Returns a connection to it, once it is ready. */
static int start_node(nfds_t follower_count) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    int listener = socket_without_delay();
    checked(bind(listener, (struct sockaddr *)&address, length), "bind");
    checked(listen(listener, 1), "listen");
    checked(getsockname(listener, (struct sockaddr *)&address, &length), "getsockname");
    if (checked(fork(), "fork") == 0) {
        checked(prctl(PR_SET_PDEATHSIG, SIGKILL), "prctl");
        serve(checked(accept(listener, NULL, NULL), "accept"), follower_count);
    }
    close(listener);
    int connection = socket_without_delay();
    checked(connect(connection, (struct sockaddr *)&address, length), "connect");
    receive_number(connection);
    return connection;
}

int main(int argc, char **argv) {
    if (argc != 3) errx(2, "usage: floor DIRECTORY SECONDS");
    directory = argv[1];
    double length = strtod(argv[2], NULL);
    for (int i = 0; i < FOLLOWERS; i++) followers[i] = (struct pollfd){.fd = start_node(0), .events = POLLIN};
    int leader = start_node(FOLLOWERS);
    double began = seconds();
    long requests = 0;
    while (seconds() - began < length) {
        send_number(leader, ++requests);
        receive_number(leader);
    }
    printf("%f\n", (double)requests / 2 / (seconds() - began));
    return 0;
}
