# Firmware for a VM that counts on its IDE disk: it fills the first sector with 1, 2, 3 and so on, in
# 32 bits. It stops for good if it does not read back what it wrote last.
        .code16
        .macro port number, value
        mov $\number, %dx
        mov $\value, %al
        out %al, %dx
        .endm
        .macro await_drive
        mov $0x1f7, %dx
1:      in %dx, %al
        test $0x80, %al  # busy
        jnz 1b
        .endm
        .macro begin_transfer command
        port 0x1f6, 0xe0  # the first drive, by block number
        port 0x1f2, 1
        port 0x1f3, 0
        port 0x1f4, 0
        port 0x1f5, 0
        port 0x1f7, \command
        await_drive
        mov $0x1f0, %dx
        mov $128, %cx
        .endm

start:  xor %ebx, %ebx
again:  begin_transfer 0x20
read:   in %dx, %eax
        cmp %eax, %ebx
        jne stale
        loop read
        inc %ebx
        begin_transfer 0x30
        mov %ebx, %eax
write:  out %eax, %dx
        loop write
        await_drive
        jmp again
stale:  hlt
        jmp stale
        .org 0xfff0  # where a CPU begins
        jmp start
        .org 0x10000
