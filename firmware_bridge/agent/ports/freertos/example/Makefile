# make -f …/example/Makefile KERNEL=…/FreeRTOS-Kernel builds the example in the current directory.
VERSION = 1.0.0
TRIAL_MS = 120000

EXAMPLE := $(dir $(lastword $(MAKEFILE_LIST)))
AGENT := $(EXAMPLE)../../..
POSIX := $(KERNEL)/portable/ThirdParty/GCC/Posix
CPPFLAGS += -I$(EXAMPLE) -I$(AGENT) -isystem $(KERNEL)/include -isystem $(POSIX)
WARNINGS = -std=c11 -Wall -Wextra -pedantic

AGENT_OBJECTS = $(patsubst %,%.o,agent answers buffers cbor controls reports key hmac interrupts images)
PORT_OBJECTS = port.o server.o slots.o
KERNEL_OBJECTS = tasks.o list.o heap_4.o wait_for_event.o posix.o
vpath %.c $(EXAMPLE) $(EXAMPLE).. $(AGENT) $(KERNEL) $(KERNEL)/portable/MemMang $(POSIX)/utils

all: bootloader meter-$(VERSION)

meter-$(VERSION): main.c $(AGENT_OBJECTS) $(PORT_OBJECTS) $(KERNEL_OBJECTS)
	$(CC) $(CPPFLAGS) $(CFLAGS) $(WARNINGS) -DVERSION='"$(VERSION)"' -DTRIAL_MS=$(TRIAL_MS) -s -o $@ $^ -lpthread

bootloader: bootloader.c slots.o hmac.o
	$(CC) $(CPPFLAGS) $(CFLAGS) $(WARNINGS) -o $@ $^

$(AGENT_OBJECTS) $(PORT_OBJECTS): %.o: %.c
	$(CC) $(CPPFLAGS) $(CFLAGS) $(WARNINGS) -c -o $@ $<

posix.o: $(POSIX)/port.c
	$(CC) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<
