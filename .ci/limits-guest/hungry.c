// A correct server that needs much memory or many threads once it has clients, and its client.
//   hungry ADDRESS serve [MEGABYTES THREADS]
//   hungry ADDRESS ask
#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void *sleep_forever(void *unused) {
    for (;;) pause();
    return unused;
}

// Like Go's runtime, it exits if a thread is refused.
static void take(size_t megabytes, int threads) {
    volatile char *memory = malloc(megabytes << 20);
    for (size_t at = 0; at < megabytes << 20; at += 4096) memory[at] = 1;

    for (int n = 0; n < threads; n++) {
        pthread_t thread;
        if (pthread_create(&thread, NULL, sleep_forever, NULL) != 0) {
            fputs("failed to create a thread\n", stderr);
            exit(2);
        }
    }
}

int main(int count, char **words) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(7000), .sin_addr.s_addr = inet_addr(words[1])};
    int own = socket(AF_INET, SOCK_STREAM, 0);
    char byte = '?';
    if (strcmp(words[2], "ask") == 0) {
        if (connect(own, (struct sockaddr *)&address, sizeof address) != 0) return 1;
        if (write(own, &byte, 1) != 1 || read(own, &byte, 1) != 1) return 1;
        return usleep(500000);
    }

    if (bind(own, (struct sockaddr *)&address, sizeof address) != 0 || listen(own, 9) != 0) return 1;
    for (int requests = 0;;) {
        int peer = accept(own, NULL, NULL);
        if (read(peer, &byte, 1) == 1 && ++requests == 2 && count == 5) take(atoi(words[3]), atoi(words[4]));
        send(peer, &byte, 1, MSG_NOSIGNAL);
        close(peer);
    }
}
