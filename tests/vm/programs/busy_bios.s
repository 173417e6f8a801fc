# Firmware for a VM that needs no time to boot: it writes to each page of the first 640 KiB for ever.
        .code16
again:  xor %ax, %ax
page:   mov %ax, %ds
        incl 0
        add $0x100, %ax
        cmp $0xa000, %ax
        jne page
        jmp again
        .org 0xfff0  # where a CPU begins
        jmp again
        .org 0x10000
