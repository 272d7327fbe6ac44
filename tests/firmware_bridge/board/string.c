#include "string.h"

void *memcpy(void *to, const void *from, size_t size) {
    for (char *next = to; size; size--) *next++ = *(const char *)from, from = (const char *)from + 1;
    return to;
}
void *memmove(void *to, const void *from, size_t size) {
    if ((char *)to <= (const char *)from) return memcpy(to, from, size);
    while (size--) ((char *)to)[size] = ((const char *)from)[size];
    return to;
}
void *memset(void *to, int byte, size_t size) {
    for (char *next = to; size; size--) *next++ = (char)byte;
    return to;
}
int memcmp(const void *first, const void *second, size_t size) {
    const unsigned char *a = first, *b = second;
    for (; size; size--, a++, b++) if (*a != *b) return *a - *b;
    return 0;
}
size_t strlen(const char *text) {
    size_t size = 0;
    while (text[size]) size++;
    return size;
}
int strcmp(const char *first, const char *second) {
    while (*first && *first == *second) first++, second++;
    return (unsigned char)*first - (unsigned char)*second;
}
char *strncpy(char *to, const char *from, size_t size) {
    for (char *next = to; size; size--) *next++ = *from ? *from++ : 0;
    return to;
}
